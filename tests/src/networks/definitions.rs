//! What each network consists of. `deploy/README.md` has the same settings as recipes.
//!
//! In every text, `$N` is the number of the host, from 1. Its interface `eth0` is on a switch with
//! the others.

/// A network, and the settings of an agent on it.
#[derive(Debug)]
pub struct Network {
    /// Its name in messages and tables.
    pub name: &'static str,
    /// A shell script that configures each host.
    pub(super) host: &'static str,
    /// If members run in containers, the script that configures each. The host's script finds the
    /// container's namespace at the process id `$CONTAINER`.
    pub(super) container: Option<&'static str>,
    /// The configuration of an HAProxy that runs on each host.
    pub(super) sidecar: Option<&'static str>,
    /// A shell script that configures the switch.
    pub(super) switch: &'static str,
    /// The advertised address of the hosts with odd numbers, and of those with even numbers.
    pub(super) advertise: [&'static str; 2],
    /// The seed of every member.
    pub seed: &'static str,
    /// Further flags of `headcount agent`.
    pub(super) flags: &'static [&'static str],
}

/// All networks.
pub const NETWORKS: [&Network; 10] = [
    &FLAT,
    &PORT_MAPPING,
    &SECOND_ADDRESS,
    &IPV6_ONLY,
    &DUAL_STACK,
    &UDP_BLOCKED,
    &SIDECARS,
    &STATEFUL_FIREWALL,
    &SMALL_MTU,
    &BALANCED_SEED,
];

/// One subnet without obstacles.
pub const FLAT: Network = Network {
    name: "flat",
    host: "ip address add 10.99.0.$N/24 dev eth0",
    container: None,
    sidecar: None,
    switch: "",
    advertise: ["10.99.0.$N:7946"; 2],
    seed: "10.99.0.1:7946",
    flags: &[],
};

/// Containers behind NAT, as with `docker run -p 31000:7946 -p 31000:7946/udp`.
pub const PORT_MAPPING: Network = Network {
    name: "port mapping",
    host: "ip address add 10.99.0.$N/24 dev eth0
        ip link add docker0 type veth peer name eth0 netns $CONTAINER
        ip address add 172.17.0.1/16 dev docker0
        ip link set docker0 up
        echo 1 >/proc/sys/net/ipv4/ip_forward
        nft 'table ip docker {
            chain published {
                type nat hook prerouting priority dstnat
                iifname eth0 meta l4proto { tcp, udp } th dport 31000 dnat to 172.17.0.2:7946
            }
            chain outgoing {
                type nat hook postrouting priority srcnat
                oifname eth0 masquerade
            }
        }'",
    container: Some(
        "ip address add 172.17.0.2/16 dev eth0
        ip link set eth0 up
        ip route add default via 172.17.0.1",
    ),
    advertise: ["10.99.0.$N:31000"; 2],
    seed: "10.99.0.1:31000",
    ..FLAT
};

/// Each host advertises its second address, and sends from its first.
pub const SECOND_ADDRESS: Network = Network {
    name: "second address",
    host: "ip address add 10.99.0.$N/24 dev eth0
        ip address add 10.99.0.10$N/24 dev eth0",
    advertise: ["10.99.0.10$N:7946"; 2],
    seed: "10.99.0.101:7946",
    ..FLAT
};

/// No host has an IPv4 address beyond loopback.
pub const IPV6_ONLY: Network = Network {
    name: "IPv6 only",
    host: "ip address add fd99::$N/64 dev eth0 nodad",
    advertise: ["[fd99::$N]:7946"; 2],
    seed: "[fd99::1]:7946",
    ..FLAT
};

/// All hosts have both families. Some advertise one, and some the other.
pub const DUAL_STACK: Network = Network {
    name: "dual stack",
    host: "ip address add 10.99.0.$N/24 dev eth0
        ip address add fd99::$N/64 dev eth0 nodad",
    advertise: ["10.99.0.$N:7946", "[fd99::$N]:7946"],
    ..FLAT
};

/// Every host drops UDP, and the agents are not told.
pub const UDP_BLOCKED: Network = Network {
    name: "UDP blocked",
    host: "ip address add 10.99.0.$N/24 dev eth0
        nft 'table inet firewall {
            chain input {
                type filter hook input priority filter
                iifname eth0 meta l4proto udp drop
            }
        }'",
    ..FLAT
};

/// A service mesh. Every connection passes the caller's proxy, which accepts it whether or not the
/// peer lives, and then the peer's proxy, which connects from 127.0.0.6. UDP passes no proxy.
pub const SIDECARS: Network = Network {
    name: "sidecars",
    host: "ip address add 10.99.0.$N/24 dev eth0
        nft 'table ip mesh {
            chain inbound {
                type nat hook prerouting priority dstnat
                iifname eth0 tcp dport 7946 redirect to :15006
            }
            chain outbound {
                type nat hook output priority -100
                meta skuid != 1337 tcp dport 7946 redirect to :15001
            }
        }'",
    // The server 0.0.0.0 is the address that the caller asked for.
    sidecar: Some(
        "global
            uid 1337
            nbthread 1
            maxconn 200
        defaults
            mode tcp
            retries 0
            timeout connect 10s
            timeout client 1h
            timeout server 1h
        listen outbound
            bind :15001
            server peer 0.0.0.0:7946
        listen inbound
            bind :15006
            server member 10.99.0.$N:7946 source 127.0.0.6
        ",
    ),
    flags: &["--tcp-only", "--will", "off"],
    ..FLAT
};

/// Every host accepts replies and the gossip port, UDP only from that port. It rejects all else, so
/// a live member's port looks closed to a datagram from any other.
pub const STATEFUL_FIREWALL: Network = Network {
    name: "stateful firewall",
    host: "ip address add 10.99.0.$N/24 dev eth0
        nft 'table inet firewall {
            chain input {
                type filter hook input priority filter
                iifname lo accept
                ct state established,related accept
                ct state invalid drop
                tcp dport 7946 accept
                udp sport 7946 udp dport 7946 accept
                reject
            }
        }'",
    ..FLAT
};

/// The hosts assume an MTU of 1,500 bytes. The switch drops packets above 1,280, and sends no ICMP.
pub const SMALL_MTU: Network = Network {
    name: "small MTU",
    // With segmentation offload the switch would see packets that no wire carries.
    host: "ip address add 10.99.0.$N/24 dev eth0
        ip link set eth0 gso_max_segs 1",
    switch: "nft 'table bridge tunnel {
            chain forward {
                type filter hook forward priority filter
                ip length > 1280 drop
            }
        }'",
    ..FLAT
};

/// The seed is a ClusterIP: each host sends each new flow to one of the members, itself included.
/// It leads to the first host until [`Site::balance`](super::Site::balance).
pub const BALANCED_SEED: Network = Network {
    name: "load-balanced seed",
    host: "ip address add 10.99.0.$N/24 dev eth0
        ip route add 10.96.0.0/12 dev eth0
        nft 'table ip service {
            chain backends {
                type nat hook output priority -100
                ip daddr 10.96.0.10 dnat to 10.99.0.1
            }
        }'",
    seed: "10.96.0.10:7946",
    ..FLAT
};
