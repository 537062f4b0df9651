//! Certificates that are trusted themselves.
//!
//! `openssl req -x509` makes a certificate that is its own authority. OpenSSL, and so Redis, takes such a certificate
//! from a server if it stands in the file of trusted ones. rustls does not: there an authority signs others, and
//! shows itself to nobody. The verifiers here accept a certificate that is trusted to the letter, and leave every
//! other one to rustls.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;

use super::Certificate;
use super::members::MemberNames;
use super::names::Names;
use crate::config::AllowedNames;
use crate::net::tls::provider;

/// Verifies servers by `trusted` certificates: see the module.
pub(super) fn server_verifier(
    trusted: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    names: Option<AllowedNames>,
) -> Result<Arc<dyn ServerCertVerifier>, VerifierBuilderError> {
    let others =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build()?;
    Ok(Arc::new(Pinned {
        trusted,
        others,
        names,
        members: None,
    }))
}

/// The same for clients, which `others` verifies unless their certificate is trusted itself.
pub(super) fn client_verifier(
    trusted: Vec<CertificateDer<'static>>,
    others: Arc<dyn ClientCertVerifier>,
    names: Option<AllowedNames>,
    members: Option<MemberNames>,
) -> Arc<dyn ClientCertVerifier> {
    Arc::new(Pinned {
        trusted,
        others,
        names,
        members,
    })
}

#[derive(Debug)]
struct Pinned<V> {
    trusted: Vec<CertificateDer<'static>>,
    others: V,
    /// If set, a certificate must also have one of these.
    names: Option<AllowedNames>,
    /// If set, a client's certificate must also have one of these.
    members: Option<MemberNames>,
}

impl<V> Pinned<V> {
    /// Returns true if the certificate is trusted itself.
    ///
    /// # Errors
    /// If it is, but not at this time. Or if it has none of the allowed names.
    fn trusts(&self, certificate: &CertificateDer<'_>, now: UnixTime) -> Result<bool, Error> {
        if let Some(allowed) = &self.names
            && !Names::of(certificate).all().any(|it| allowed.contains(it))
        {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        if !self.trusted.iter().any(|trusted| trusted == certificate) {
            return Ok(false);
        }
        check_validity(certificate, now).map(|()| true)
    }
}

/// Refuses a certificate that is not valid at this time.
pub(super) fn check_validity(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|_| Error::InvalidCertificate(CertificateError::BadEncoding))?;
    let validity = parsed.validity();
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

/// The methods that both kinds of verifier pass on unchanged.
macro_rules! leave_signatures_to_rustls {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.others.verify_tls12_signature(message, cert, dss)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            dss: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.others.verify_tls13_signature(message, cert, dss)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.others.supported_verify_schemes()
        }
    };
}

impl ServerCertVerifier for Pinned<Arc<WebPkiServerVerifier>> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.trusts(end_entity, now)? {
            verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
            return Ok(ServerCertVerified::assertion());
        }
        self.others
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    leave_signatures_to_rustls!();
}

/// Takes any certificate whose key the server has.
#[derive(Debug)]
pub(super) struct AnyServer {
    pub(super) others: Arc<dyn ServerCertVerifier>,
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    leave_signatures_to_rustls!();
}

/// Judges an expired certificate as of its last second.
#[derive(Debug)]
pub(super) struct AlsoExpired {
    pub(super) others: Arc<dyn ServerCertVerifier>,
}

impl ServerCertVerifier for AlsoExpired {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = Certificate::of(own.clone().into_owned());
        let seconds = parsed.map_or(u64::MAX, |it| it.end_seconds);
        let time = UnixTime::since_unix_epoch(Duration::from_secs(seconds.min(now.as_secs())));
        (self.others).verify_server_cert(own, intermediates, name, ocsp_response, time)
    }

    leave_signatures_to_rustls!();
}

impl ClientCertVerifier for Pinned<Arc<dyn ClientCertVerifier>> {
    fn offer_client_auth(&self) -> bool {
        self.others.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.others.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.others.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.trusts(end_entity, now)? {
            (self.others).verify_client_cert(end_entity, intermediates, now)?;
        }
        match &self.members {
            Some(members) if !members.admits(&Names::of(end_entity)) => {
                Err(CertificateError::ApplicationVerificationFailure.into())
            }
            _ => Ok(ClientCertVerified::assertion()),
        }
    }

    leave_signatures_to_rustls!();
}
