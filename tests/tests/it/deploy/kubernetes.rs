use std::fs;

use serde_json::{Value, json};

use crate::deploy::{check, deploy};

/// The documents of a YAML file in `deploy/kubernetes`. `None` with a message if there is no tool
/// to read it.
pub(crate) fn documents(file: &str) -> Option<Vec<Value>> {
    let script = "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(sys.stdin))))";
    let text = fs::read_to_string(deploy("kubernetes").join(file)).expect("a manifest");
    let json = check("python3", &["-c", script], &text)?;
    Some(serde_json::from_str(&json).expect("valid JSON"))
}

/// Checks a manifest against the schemas of Kubernetes. Unknown fields are errors.
fn check_manifest(path: &str) {
    if let Some(text) = check("kubernetes-validate", &["--strict", path], "") {
        assert!(text.contains("passed"), "{text}");
    }
}

#[test]
fn the_manifests_match_the_schemas_of_kubernetes() {
    for file in ["service.yaml", "statefulset.yaml"] {
        check_manifest(&deploy("kubernetes").join(file).display().to_string());
    }
}

#[test]
fn the_sidecar_patch_keeps_the_grace_period_of_the_application() {
    let Some(sidecar) = documents("sidecar.yaml") else { return };
    let pod = sidecar[0]["spec"]["template"]["spec"].as_object().expect("a pod");
    assert_eq!(pod.get("terminationGracePeriodSeconds"), None);
}

#[test]
fn the_sidecar_fits_into_a_deployment() {
    let Some(sidecar) = documents("sidecar.yaml") else { return };
    let template = &sidecar[0]["spec"]["template"];
    let mut spec = template["spec"].clone();
    spec["containers"] = json!([{"name": "orders", "image": "orders"}]);
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "orders"},
        "spec": {
            "selector": {"matchLabels": template["metadata"]["labels"]},
            "template": {"metadata": template["metadata"], "spec": spec},
        },
    });
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("deployment.yaml");
    fs::write(&path, deployment.to_string()).expect("a file");
    check_manifest(&path.display().to_string());
}
