//! Addresses of the simulated network and their owners.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

pub(crate) const PORT: u16 = 7_946;

/// The network 10.0.0.0/8.
const NETWORK: u32 = 0x0a00_0000;
const HOSTS: u32 = 0x00ff_ffff;

/// The source address that the receiver of a packet sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Advertised,
    MappedPort,
    SecondAddress,
    Sidecar,
    Balancer,
}

/// The owner of each address. Addresses are handed out in order, so each one also is a number. A
/// node owns its former addresses until they are reassigned.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    owners: Vec<usize>,
    /// Addresses that have left their hosts. Packets to them vanish.
    released: BTreeSet<u32>,
}

impl Addresses {
    pub(crate) fn fresh(&mut self, node: usize) -> SocketAddr {
        self.owners.push(node);
        address(self.owners.len() as u32 - 1)
    }

    pub(crate) fn reassign(&mut self, address: SocketAddr, node: usize) {
        let number = self.number(address);
        if let Some(owner) = number.and_then(|number| self.owners.get_mut(number as usize)) {
            *owner = node;
        }
    }

    pub(crate) fn release(&mut self, address: SocketAddr) {
        self.released.extend(self.number(address));
    }

    pub(crate) fn is_released(&self, number: u32) -> bool {
        self.released.contains(&number)
    }

    /// The number of an address that was handed out.
    pub(crate) fn number(&self, address: SocketAddr) -> Option<u32> {
        let SocketAddr::V4(v4) = address else { return None };
        let ip = u32::from(*v4.ip());
        if ip & !HOSTS != NETWORK || v4.port() != PORT {
            return None;
        }
        let number = (ip & HOSTS).checked_sub(1)?;
        ((number as usize) < self.owners.len()).then_some(number)
    }

    /// The current or last owner of an address.
    pub(crate) fn owner(&self, number: u32) -> Option<usize> {
        self.owners.get(number as usize).copied()
    }
}

/// Address number `number`: 10.0.0.1, 10.0.0.2, ...
pub(crate) fn address(number: u32) -> SocketAddr {
    let host = number.wrapping_add(1) & HOSTS;
    SocketAddr::new(IpAddr::V4(Ipv4Addr::from(NETWORK | host)), PORT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_count_up_in_the_private_network() {
        assert_eq!(address(0).to_string(), "10.0.0.1:7946");
        assert_eq!(address(254).to_string(), "10.0.0.255:7946");
        assert_eq!(address(65_535).to_string(), "10.1.0.0:7946");
    }

    #[test]
    fn only_addresses_handed_out_have_owners() {
        let mut addresses = Addresses::default();
        let given: Vec<SocketAddr> = [7, 8, 7].map(|node| addresses.fresh(node)).to_vec();
        assert_eq!(given, [address(0), address(1), address(2)]);
        let numbers: Vec<_> = given.iter().map(|given| addresses.number(*given)).collect();
        assert_eq!(numbers, [Some(0), Some(1), Some(2)]);
        assert_eq!(
            [0, 1, 2, 3].map(|number| addresses.owner(number)),
            [Some(7), Some(8), Some(7), None]
        );
        for nobody in ["10.0.0.4:7946", "10.0.0.0:7946", "10.0.0.1:7947", "11.0.0.1:7946"] {
            assert_eq!(addresses.number(nobody.parse().unwrap()), None, "{nobody}");
        }
        assert_eq!(addresses.number("[::1]:7946".parse().unwrap()), None);
    }
}
