//! A cluster in memory. Python checks the names that it passes.

use std::net::Ipv4Addr;
use std::sync::Arc;

use headcount::testing::{self, Network};
use pyo3::prelude::*;
use tokio::sync::Mutex;

use crate::error::{invalid, of_node};
use crate::fork::ProcessBound;
use crate::node::Node;
use crate::options::Options;
use crate::runtime::spawn;
use crate::seed_port::SeedPorts;
use crate::source::Source;

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Cluster(ProcessBound<Arc<Mutex<testing::Cluster>>>);

impl Cluster {
    fn change(&self, change: impl FnOnce(&testing::Cluster) + Send + 'static) -> PyResult<Source> {
        let cluster = Arc::clone(self.0.get()?);
        spawn(async move {
            change(&*cluster.lock().await);
            Ok(())
        })
    }
}

#[pymethods]
impl Cluster {
    #[new]
    fn new() -> Cluster {
        Cluster(ProcessBound::new(Arc::new(Mutex::new(testing::Cluster::new(0)))))
    }

    fn start(&self, #[pyo3(from_py_with = Options::read)] options: Options) -> PyResult<Source> {
        let cluster = Arc::clone(self.0.get()?);
        let builder = options.builder()?;
        spawn(async move {
            // `add` panics if a setting is invalid or the name is in use.
            let alone = Network::new(0).bind((Ipv4Addr::LOCALHOST, 1).into());
            builder.clone().start_on(alone).await.map_err(of_node)?.shutdown().await;
            let mut cluster = cluster.lock().await;
            let name = &options.name;
            if cluster.nodes().any(|node| node.name() == name) {
                return Err(invalid("name", format!("{name} is running; kill it first")));
            }
            let builder = builder.seeds(cluster.nodes().map(headcount::Node::address));
            Node::new(cluster.add(name, |_| builder).await, SeedPorts::default(), &options).await
        })
    }

    fn cut(&self, one: Vec<String>, other: Vec<String>) -> PyResult<Source> {
        self.change(|cluster| cluster.cut(one, other))
    }

    fn heal(&self) -> PyResult<Source> {
        self.change(testing::Cluster::heal)
    }
}
