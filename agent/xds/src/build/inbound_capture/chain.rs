//! The filter chains that forward to the application. Envoy closes the connections of a chain when the chain changes.

/// A filter chain of the inbound listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Chain {
    MtlsHttp,
    MtlsTcp,
    PlainHttp,
    PlainTcp,
}

impl Chain {
    pub(crate) const ALL: [Self; 4] = [Self::MtlsHttp, Self::MtlsTcp, Self::PlainHttp, Self::PlainTcp];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::MtlsHttp => "mtls_http",
            Self::MtlsTcp => "mtls_tcp",
            Self::PlainHttp => "plain_http",
            Self::PlainTcp => "plain_tcp",
        }
    }

    pub(crate) fn is_http(self) -> bool {
        matches!(self, Self::MtlsHttp | Self::PlainHttp)
    }

    pub(super) fn is_mtls(self) -> bool {
        matches!(self, Self::MtlsHttp | Self::MtlsTcp)
    }
}

/// How often the connections of each chain were closed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Generations([u32; Chain::ALL.len()]);

impl Generations {
    pub(crate) fn get(self, chain: Chain) -> u32 {
        self.0.get(chain as usize).copied().unwrap_or_default()
    }

    /// Closes the connections of a chain.
    pub(crate) fn advance(&mut self, chain: Chain) {
        if let Some(generation) = self.0.get_mut(chain as usize) {
            *generation = generation.wrapping_add(1);
        }
    }

    pub(super) fn append_to(self, version: &str) -> String {
        format!("{version}/{}", self.0.map(|generation| generation.to_string()).join("/"))
    }

    /// The reverse of [`Self::append_to`].
    pub(crate) fn from_version(version: &str) -> Option<Self> {
        let numbers: Option<Vec<u32>> =
            version.split('/').skip(1).map(|number| number.parse().ok()).collect();
        numbers?.try_into().ok().map(Self)
    }
}
