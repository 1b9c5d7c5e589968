//! The filter chains that forward to the application. Envoy closes the connections of a chain when
//! the chain changes.

/// A filter chain of the inbound listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Chain {
    MtlsHttp,
    /// Like `MtlsHttp`, without `x-forwarded-client-cert`. Where the client chooses the protocol, it
    /// could send that header in a connection that is not detected as HTTP.
    MtlsDetected,
    MtlsTcp,
    PlainHttp,
    PlainTcp,
    /// Like `MtlsTcp`, followed by [`super::late_detection`].
    MtlsLate,
    /// The same for `PlainTcp`.
    PlainLate,
    /// Like `MtlsHttp`, with [`super::grpc_web`].
    MtlsGrpcWeb,
    /// The same for `PlainHttp`.
    PlainGrpcWeb,
}

impl Chain {
    pub(super) const USUAL: [Self; 5] = [
        Self::MtlsHttp,
        Self::MtlsDetected,
        Self::MtlsTcp,
        Self::PlainHttp,
        Self::PlainTcp,
    ];
    pub(super) const LATE: [Self; 2] = [Self::MtlsLate, Self::PlainLate];
    pub(super) const GRPC_WEB: [Self; 2] = [Self::MtlsGrpcWeb, Self::PlainGrpcWeb];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::MtlsHttp => "mtls_http",
            Self::MtlsDetected => "mtls_detected",
            Self::MtlsTcp => "mtls_tcp",
            Self::PlainHttp => "plain_http",
            Self::PlainTcp => "plain_tcp",
            Self::MtlsLate => "mtls_late",
            Self::PlainLate => "plain_late",
            Self::MtlsGrpcWeb => "mtls_grpc_web",
            Self::PlainGrpcWeb => "plain_grpc_web",
        }
    }

    pub(super) fn is_mtls(self) -> bool {
        matches!(
            self,
            Self::MtlsHttp
                | Self::MtlsDetected
                | Self::MtlsTcp
                | Self::MtlsLate
                | Self::MtlsGrpcWeb
        )
    }
}
