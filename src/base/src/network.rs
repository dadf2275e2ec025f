//! Values of `inet` and `cidr`. The stored bytes compare and sort as the values do. They consist of the IP version, the network's
//! address, the length of the mask, and the host's address.

use crate::{Error, Result};
use std::net::{Ipv4Addr, Ipv6Addr};

/// An IP address with the length of its netmask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    /// Whether this is an IPv6 address.
    pub is_v6: bool,
    /// The address, in the lowest [`Network::width`] bits.
    pub address: u128,
    /// The length of the netmask, at most [`Network::width`].
    pub prefix: u8,
}

impl Network {
    /// An address of 4 or 16 bytes. Returns `None` for any other length, or if the mask is longer than the address.
    pub fn new(octets: &[u8], prefix: u8) -> Option<Network> {
        let address = octets.iter().fold(0, |address, octet| address << 8 | u128::from(*octet));
        let network = Network { is_v6: octets.len() == 16, address, prefix };
        (matches!(octets.len(), 4 | 16) && prefix <= network.width()).then_some(network)
    }

    /// Reads the stored bytes.
    pub fn decode(bytes: &[u8]) -> Result<Network> {
        let host = bytes[bytes.len() / 2..].split_first();
        host.and_then(|(prefix, octets)| Network::new(octets, *prefix))
            .ok_or_else(|| Error::corrupt("malformed inet value"))
    }

    /// The stored bytes.
    pub fn encode(self) -> Vec<u8> {
        let version = if self.is_v6 { 6 } else { 4 };
        std::iter::once(version)
            .chain(self.masked().octets())
            .chain([self.prefix])
            .chain(self.octets())
            .collect()
    }

    /// The bytes of the address in network order.
    pub fn octets(self) -> impl Iterator<Item = u8> {
        self.address.to_be_bytes().into_iter().skip(if self.is_v6 { 0 } else { 12 })
    }

    /// The number of bits in the address.
    pub fn width(self) -> u8 {
        if self.is_v6 { 128 } else { 32 }
    }

    /// The highest address of the family.
    pub fn all_ones(self) -> u128 {
        u128::MAX >> (128 - self.width())
    }

    /// The bits to the right of the netmask.
    pub fn host_mask(self) -> u128 {
        self.all_ones().checked_shr(self.prefix.into()).unwrap_or(0)
    }

    /// The network without the bits of the host.
    pub fn masked(self) -> Network {
        Network { address: self.address & !self.host_mask(), ..self }
    }

    /// Whether `other` is the same network or lies within it.
    pub fn contains(self, other: Network) -> bool {
        self.is_v6 == other.is_v6
            && self.prefix <= other.prefix
            && (self.address ^ other.address) & !self.host_mask() == 0
    }

    /// The text of the address alone.
    pub fn host(self) -> String {
        let low = Ipv4Addr::from(self.address as u32);
        match self.address {
            _ if !self.is_v6 => low.to_string(),
            0x1_0000..=0xffff_ffff => format!("::{low}"),
            address => Ipv6Addr::from(address).to_string(),
        }
    }

    /// The text form. The mask of a single host is left out unless `always_prefix` is set.
    pub fn text(self, always_prefix: bool) -> String {
        if always_prefix || self.prefix < self.width() {
            format!("{}/{}", self.host(), self.prefix)
        } else {
            self.host()
        }
    }
}
