//! Sends each request through the proxy that [`ProxyRules`] selects. The client library would apply its own rules.

use super::http;
use common_server::forward_proxy::{ForwardProxy, ProxyRules};
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse, HttpService};
use object_store::{ClientConfigKey, ClientOptions};

#[derive(Debug, thiserror::Error)]
#[error("request through {proxy} failed")]
struct ProxiedRequestError {
    proxy: ForwardProxy,
    source: HttpError,
}

/// A client is used for several hosts, such as the bucket's and that of a token service.
#[derive(Debug)]
struct ProxyRouter {
    rules: &'static ProxyRules,
    direct: HttpClient,
    proxied: Vec<(&'static ForwardProxy, HttpClient)>,
}

/// Creates a client that follows `rules`, unless a setting such as `AWS_PROXY_URL` names a proxy.
pub(super) fn connect(options: &ClientOptions, rules: &'static ProxyRules) -> object_store::Result<HttpClient> {
    let direct = http::connect(options)?;
    if options.get_config_value(&ClientConfigKey::ProxyUrl).is_some() {
        return Ok(direct);
    }
    let mut proxied = Vec::new();
    for proxy in rules.proxies() {
        let options = options.clone().with_proxy_url(proxy.secret_url());
        proxied.push((proxy, http::connect(&options.with_proxy_excludes(""))?));
    }
    Ok(HttpClient::new(ProxyRouter { rules, direct, proxied }))
}

#[async_trait::async_trait]
impl HttpService for ProxyRouter {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let selected = self.rules.proxy_for(&request.uri().to_string());
        let Some((proxy, client)) = self.proxied.iter().find(|(proxy, _)| Some(*proxy) == selected) else {
            return self.direct.execute(request).await;
        };
        client.execute(request).await.map_err(|source| {
            let proxy = ForwardProxy::clone(proxy);
            HttpError::new(source.kind(), ProxiedRequestError { proxy, source })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::format_with_sources;
    use axum::Router;
    use object_store::client::HttpRequestBody;
    use tokio::net::TcpListener;

    async fn serve(text: &'static str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(axum::serve(listener, Router::new().fallback(move || async move { text })).into_future());
        address
    }

    async fn get(url: &str, proxy: &str, no_proxy: &str) -> Result<String, HttpError> {
        let rules = ProxyRules::from_variables(|name| match name {
            "ALL_PROXY" => Some(format!("http://ann:secret@{proxy}")),
            "NO_PROXY" => Some(no_proxy.to_owned()),
            _ => None,
        });
        let client = connect(&ClientOptions::new().with_allow_http(true), Box::leak(Box::new(rules))).unwrap();
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.uri_mut() = url.parse().unwrap();
        let body = client.execute(request).await?.into_body().bytes().await?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    #[tokio::test]
    async fn requests_follow_the_shared_proxy_rules() {
        let bucket = serve("bucket").await;
        let proxy = serve("proxy").await;
        let url = format!("http://{bucket}/");
        assert_eq!(get(&url, &proxy, "").await.unwrap(), "proxy");
        assert_eq!(get(&url, &proxy, "*").await.unwrap(), "bucket");

        // This proxy opens no tunnels.
        let error = get(&format!("https://{bucket}/"), &proxy, "").await.unwrap_err();
        let message = format_with_sources(&error);
        assert!(
            message.contains(&format!("the proxy http://{proxy} from ALL_PROXY")),
            "{message}"
        );
        assert!(!message.contains("secret"), "{message}");
    }
}
