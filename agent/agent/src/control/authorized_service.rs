//! Wraps a gRPC service with a [`CallAuthorizer`].

use std::convert::Infallible;
use std::task::{Context, Poll};

use federation_kit::grpc::TlsPeer;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

use super::authorizer::CallAuthorizer;

/// Forwards authorized requests to `inner`, with their
/// [`AuthorizedCall`](super::authorizer::AuthorizedCall) and
/// [`ProxyAccount`](agent_xds::ProxyAccount) as extensions.
#[derive(Debug, Clone)]
pub struct AuthorizedService<S> {
    inner: S,
    authorizer: CallAuthorizer,
}

impl<S> AuthorizedService<S> {
    /// Requires authorization for all requests of `inner`.
    pub fn new(inner: S, authorizer: CallAuthorizer) -> Self {
        Self { inner, authorizer }
    }
}

impl<S: NamedService> NamedService for AuthorizedService<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for AuthorizedService<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        // Only the polled instance is known to be ready; its clone may not be.
        let clone = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, clone);
        let authorizer = self.authorizer.clone();

        Box::pin(async move {
            let peer = request.extensions().get::<TlsPeer>();
            let authentication = peer
                .map(|peer| peer.authentication.clone())
                .unwrap_or_default();
            let source = peer.map(|peer| peer.address.ip());
            let verifying = authentication.begin();

            match authorizer.authorize(request.headers(), source).await {
                Ok(call) => {
                    let account = call.workload();
                    authentication.confirm(account.namespace.as_str());
                    drop(verifying);
                    request.extensions_mut().insert(account);
                    request.extensions_mut().insert(call);
                    inner.call(request).await
                }
                Err(status) => Ok(status.into_http()),
            }
        })
    }
}
