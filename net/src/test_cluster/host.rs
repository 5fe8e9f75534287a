//! The machine of a test cluster: this process on tokio, or a node of its own on madsim.

#[cfg(not(madsim))]
pub(super) use real::Host;
#[cfg(madsim)]
pub(super) use simulated::Host;

#[cfg(not(madsim))]
mod real {
    use crate::tools::ports::ReservedPort;
    use std::io;

    /// Keeps the ports of all masters, so that nothing else takes those of a killed one.
    #[derive(Debug)]
    pub(in crate::test_cluster) struct Host(Vec<ReservedPort>);

    impl Host {
        pub(in crate::test_cluster) const fn new() -> Self {
            Self(Vec::new())
        }

        pub(in crate::test_cluster) fn reserve_address(&mut self) -> io::Result<String> {
            let port = ReservedPort::new()?;
            let address = port.address().to_string();
            self.0.push(port);
            Ok(address)
        }

        #[allow(clippy::unused_self, reason = "a simulated host needs itself")]
        pub(in crate::test_cluster) const fn run<F: Future>(&self, work: F) -> F {
            work
        }
    }
}

#[cfg(madsim)]
mod simulated {
    use madsim::{
        net::NetSim,
        runtime::{Handle, NodeHandle},
    };
    use std::{fmt, io, net::Ipv4Addr};

    /// The address of the simulation's main task. Hosts get the addresses after it.
    const MAIN_TASK: Ipv4Addr = Ipv4Addr::new(10, 255, 0, 1);

    pub(in crate::test_cluster) struct Host {
        node: NodeHandle,
        ip: Ipv4Addr,
        last_port: u16,
    }

    impl Host {
        pub(in crate::test_cluster) fn new() -> Self {
            // The main task is on node 0, which can open no connection until it has an address.
            let caller = madsim::plugin::node();
            if caller.to_string() == "0" {
                NetSim::current().set_ip(caller, MAIN_TASK.into());
            }

            let runtime = Handle::current();
            let ip = Ipv4Addr::from(u32::from(MAIN_TASK) + 1 + runtime.metrics().num_nodes() as u32);
            Self { node: runtime.create_node().name("quorate").ip(ip.into()).build(), ip, last_port: 7700 }
        }

        #[allow(clippy::unnecessary_wraps, reason = "a real host can fail")]
        pub(in crate::test_cluster) fn reserve_address(&mut self) -> io::Result<String> {
            self.last_port += 1;
            Ok(format!("{}:{}", self.ip, self.last_port))
        }

        pub(in crate::test_cluster) async fn run<T: Send + 'static>(
            &self,
            work: impl Future<Output = T> + Send + 'static,
        ) -> T {
            self.node.spawn(work).await.expect("the node of a test cluster is never killed")
        }
    }

    impl fmt::Debug for Host {
        fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            self.ip.fmt(formatter)
        }
    }
}
