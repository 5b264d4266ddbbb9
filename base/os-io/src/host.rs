//! This host's names and address.

use std::net::{IpAddr, ToSocketAddrs};

/// How other hosts can address this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// What `hostname` prints.
    pub name: String,
    /// The name of the address, if that resolves to the address again, as Java's canonical host
    /// name does. Otherwise, and instead of `localhost`, it is `name`.
    pub full_name: String,
    /// `None` if the name does not resolve.
    pub address: Option<IpAddr>,
}

impl Host {
    /// Asks the resolver about `address`, or else about that of the host name.
    #[must_use]
    pub fn find(address: Option<IpAddr>) -> Host {
        let name = Host::name();
        let address = address.or_else(|| Host::address_of(&name));
        let full_name = address.and_then(|address| {
            let is_usable = |found: &String| {
                !found.contains("localhost") && addresses(found).any(|it| it == address)
            };
            reverse_lookup(address).filter(is_usable)
        });
        Host {
            full_name: full_name.unwrap_or_else(|| name.clone()),
            name,
            address,
        }
    }

    fn name() -> String {
        let system = rustix::system::uname();
        system.nodename().to_string_lossy().into_owned()
    }

    fn address_of(name: &str) -> Option<IpAddr> {
        addresses(name).min_by_key(|address| (address.is_loopback(), address.is_ipv6()))
    }
}

fn addresses(name: &str) -> impl Iterator<Item = IpAddr> + use<> {
    let found = (name, 0).to_socket_addrs().into_iter().flatten();
    found.map(|address| address.ip())
}

#[cfg(target_os = "linux")]
fn reverse_lookup(address: IpAddr) -> Option<String> {
    use rustix::net::addr::SocketAddrArg;
    let address = std::net::SocketAddr::new(address, 0).as_any();
    let mut name = [0_u8; libc::NI_MAXHOST as usize];
    // SAFETY: the address and the buffer outlive the call, and their lengths are passed with them.
    #[allow(unsafe_code)]
    let error = unsafe {
        libc::getnameinfo(
            address.as_ptr().cast(),
            address.addr_len(),
            name.as_mut_ptr().cast(),
            libc::NI_MAXHOST,
            std::ptr::null_mut(),
            0,
            libc::NI_NAMEREQD,
        )
    };
    let name = std::ffi::CStr::from_bytes_until_nul(&name).ok()?;
    (error == 0).then(|| name.to_string_lossy().into_owned())
}

#[cfg(not(target_os = "linux"))]
fn reverse_lookup(_: IpAddr) -> Option<String> {
    None
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
