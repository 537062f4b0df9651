//! Accepts a range that comes with status 200 instead of 206, as it does from `rclone serve s3`.
//!
//! `object_store` refuses such a response, so no download could resume. It still checks that the
//! header `Content-Range` names the requested bytes.

use futures_util::future::BoxFuture;
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
        ReqwestConnector,
    },
};
use reqwest::{StatusCode, header::CONTENT_RANGE};

#[derive(Debug)]
pub(super) struct RangeConnector;

impl HttpConnector for RangeConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = ReqwestConnector::default().connect(options)?;
        Ok(HttpClient::new(RangeClient(client)))
    }
}

#[derive(Debug)]
struct RangeClient(HttpClient);

impl HttpService for RangeClient {
    fn call<'client, 'future>(
        &'client self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        'client: 'future,
    {
        Box::pin(async move {
            let mut response = self.0.execute(request).await?;
            if response.status() == StatusCode::OK && response.headers().contains_key(CONTENT_RANGE)
            {
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            }
            Ok(response)
        })
    }
}
