//! The admin port: an HTTP server for monitoring, on its own thread.
//!
//! - `/` and `/status.json`: the state of the cluster as this node sees it.
//! - `/metrics`: metrics in Prometheus's text format, or in OpenMetrics on request.
//! - `/healthz`: 200 while the process runs. Use it as a liveness probe.
//! - `/readyz`: 200 while this node would answer a request in time, otherwise 503 with the reason.
//!   With `?busy=ok`, it is 200 also while only a long command delays the node.
//!
//! A sidecar's port has only the last three.
//!
//! Replies come from the reactor's last published state. Requests therefore cannot slow the
//! reactor, and a stuck reactor shows as a 503. The port is read-only and has no authentication, so
//! bind it where only monitoring can reach it.
//!
//! No client may keep a probe out, because a failed probe ends the node. So each reply closes its connection, and a
//! client that is silent or does not read gives way to a new one.

pub(crate) mod metrics;
pub(crate) mod sidecar;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::TcpListener as StdListener;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{
    ACCEPT, ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsAcceptor;
use tracing::{debug, warn};

use self::sidecar::SidecarStatus;
use crate::ports::tls::AdminTls;
use crate::status::{Published, page};

const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PLAIN_METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
const TEXT_TYPE: &str = "text/plain; charset=utf-8";

/// The page may load its own style and script, fetch itself, and do nothing else.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; \
                      img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Connections served at a time; more wait in the listener's backlog.
const CONNECTIONS_MAX: usize = 64;

/// The time for which a connection keeps its place while another waits.
const GRACE: Duration = Duration::from_millis(500);

/// A client that does not finish its request's head within this time is disconnected.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after a failed accept. It prevents a busy loop when descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The running admin port; dropping it stops it.
#[derive(Debug)]
pub(crate) struct Admin {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
    tls: Option<AdminTls>,
}

/// The data behind the replies.
#[derive(Debug)]
struct Sources {
    registry: Registry,
    subject: Subject,
    tls: Option<AdminTls>,
}

/// The process that the port describes.
#[derive(Debug)]
pub(crate) enum Subject {
    Node(Arc<Published>),
    Sidecar(Arc<SidecarStatus>),
}

impl Admin {
    /// Serves bound sockets on a new thread.
    pub(crate) fn start(
        listeners: Vec<StdListener>,
        registry: Registry,
        subject: Subject,
        tls: Option<AdminTls>,
    ) -> io::Result<Admin> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let sources = Arc::new(Sources {
            registry,
            subject,
            tls: tls.clone(),
        });
        let (stop, stopped) = oneshot::channel();
        let thread = thread::Builder::new().name("admin".into()).spawn(move || {
            runtime.block_on(async move {
                for listener in listeners {
                    match TcpListener::from_std(listener) {
                        Ok(listener) => {
                            tokio::spawn(accept_all(listener, Arc::clone(&sources)));
                        }
                        Err(error) => warn!(%error, "the admin port cannot be served"),
                    }
                }
                // Stop both on request and when the sender is dropped.
                let _ = stopped.await;
            });
        })?;
        Ok(Admin {
            stop: Some(stop),
            thread: Some(thread),
            tls,
        })
    }

    /// Returns the place for a renewed certificate, if the port has TLS.
    pub(crate) fn tls(&self) -> Option<AdminTls> {
        self.tls.clone()
    }
}

impl Drop for Admin {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn accept_all(listener: TcpListener, sources: Arc<Sources>) {
    let mut open = VecDeque::new();
    loop {
        let socket = match listener.accept().await {
            Ok((socket, _)) if !crate::os::descriptors::admits_client(&socket) => continue,
            Ok((socket, _)) => socket,
            Err(error) => {
                debug!(%error, "a connection to the admin port failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        make_room(&mut open).await;
        let task = tokio::spawn(greet(socket, Arc::clone(&sources)));
        open.push_back((Instant::now(), task));
    }
}

/// Ends the oldest connection if no place is free. `open` has the start and the task of each, oldest first.
async fn make_room(open: &mut VecDeque<(Instant, tokio::task::JoinHandle<()>)>) {
    open.retain(|(_, task)| !task.is_finished());
    if open.len() >= CONNECTIONS_MAX
        && let Some((started, mut task)) = open.pop_front()
        && timeout_at(started + GRACE, &mut task).await.is_err()
    {
        task.abort();
        // The socket is closed when the task has ended.
        let _ = task.await;
    }
}

async fn greet(socket: TcpStream, sources: Arc<Sources>) {
    let Some(tls) = sources
        .tls
        .as_ref()
        .map(|it| TlsAcceptor::from(it.borrow().clone()))
    else {
        return serve(socket, sources).await;
    };
    match tokio::time::timeout(HEADER_TIMEOUT, tls.accept(socket))
        .await
        .unwrap_or_else(|it| Err(it.into()))
    {
        Ok(stream) => serve(stream, sources).await,
        Err(error) => debug!(%error, "an admin connection failed its handshake"),
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin, sources: Arc<Sources>) {
    let service = service_fn(move |request| {
        let response = answer(&sources, &request);
        async move { Ok::<_, Infallible>(response) }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(false)
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = connection.await {
        debug!(%error, "an admin connection ended early");
    }
}

fn answer(sources: &Sources, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        let mut response = respond(
            StatusCode::METHOD_NOT_ALLOWED,
            TEXT_TYPE,
            "GET only\n".into(),
        );
        let headers = response.headers_mut();
        headers.insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    match (request.uri().path(), &sources.subject) {
        ("/metrics", _) => {
            let mut text = String::new();
            match encode(&mut text, &sources.registry) {
                Ok(()) if wants_plain_text(request) => {
                    respond(StatusCode::OK, PLAIN_METRICS_TYPE, plain_metrics(&text))
                }
                Ok(()) => respond(StatusCode::OK, METRICS_TYPE, text),
                Err(error) => respond(
                    StatusCode::INTERNAL_SERVER_ERROR,
                    TEXT_TYPE,
                    format!("cannot write the metrics: {error}\n"),
                ),
            }
        }
        ("/healthz", _) => respond(StatusCode::OK, TEXT_TYPE, "ok\n".into()),
        ("/readyz", subject) => match unready_reason(subject, request) {
            None => respond(StatusCode::OK, TEXT_TYPE, "ready\n".into()),
            Some(reason) => respond(
                StatusCode::SERVICE_UNAVAILABLE,
                TEXT_TYPE,
                format!("{reason}\n"),
            ),
        },
        (_, Subject::Node(published)) => status_page(published, request),
        (_, Subject::Sidecar(_)) => respond(
            StatusCode::NOT_FOUND,
            TEXT_TYPE,
            "try /metrics, /healthz or /readyz\n".into(),
        ),
    }
}

fn status_page(published: &Published, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    match request.uri().path() {
        "/" => {
            let (status, own) = published.status();
            respond(
                StatusCode::OK,
                "text/html; charset=utf-8",
                page::render(
                    &status,
                    own,
                    page::View::of(request.uri().query().unwrap_or_default()),
                ),
            )
        }
        "/status.json" => {
            let (status, _) = published.status();
            respond(
                StatusCode::OK,
                "application/json",
                format!("{:#}\n", status.to_json()),
            )
        }
        "/status.css" => respond(StatusCode::OK, "text/css", page::STYLE.into()),
        "/status.js" => respond(StatusCode::OK, "text/javascript", page::SCRIPT.into()),
        _ => respond(
            StatusCode::NOT_FOUND,
            TEXT_TYPE,
            "try /, /status.json, /metrics, /healthz or /readyz\n".into(),
        ),
    }
}

fn unready_reason(subject: &Subject, request: &Request<Incoming>) -> Option<String> {
    match subject {
        Subject::Node(it) => (it.unready_reason(accepts_busy(request))).map(|it| it.to_string()),
        Subject::Sidecar(it) => it.unready_reason(),
    }
}

fn accepts_busy(request: &Request<Incoming>) -> bool {
    let query = request.uri().query().unwrap_or_default();
    query.split('&').any(|it| it == "busy=ok")
}

fn wants_plain_text(request: &Request<Incoming>) -> bool {
    let accepted = request
        .headers()
        .get(ACCEPT)
        .and_then(|value| value.to_str().ok());
    !accepted.is_some_and(|types| types.contains("openmetrics"))
}

/// Converts OpenMetrics to the older text format, in which a counter's name includes `_total`.
fn plain_metrics(open_metrics: &str) -> String {
    let families = open_metrics.split("# HELP ").skip(1).map(|family| {
        let name = family.split(' ').next().unwrap_or_default();
        let family = format!("# HELP {family}");
        let counter = format!("# TYPE {name} counter");
        if !family.contains(&counter) {
            return family;
        }
        family
            .replace(&counter, &format!("# TYPE {name}_total counter"))
            .replace(&format!("# HELP {name}"), &format!("# HELP {name}_total"))
    });
    families.collect()
}

fn respond(status: StatusCode, kind: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(body)));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
