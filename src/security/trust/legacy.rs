//! Verifies the certificates that Java accepts and rustls does not: those of X.509 version 1, those
//! that are marked as an authority, and those that name their host only in `CN`. Only
//! `ssl.allow.legacy.certificates=true` reaches this file.
//!
//! AWS-LC makes every decision, with the verifier that it inherited from OpenSSL. aws-lc-rs has no
//! safe interface to it.

#![expect(
    unsafe_code,
    reason = "the X.509 verifier of AWS-LC has only a C interface"
)]

use std::ffi::{CStr, c_int, c_long};
use std::ptr::{NonNull, null_mut};
use std::sync::Arc;

use aws_lc_sys as sys;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error, OtherError};

/// The most intermediate certificates in a chain.
const DEPTH_MAX: c_int = 8;

/// What the certificate must be good for.
#[derive(Clone, Copy)]
pub(super) enum Role {
    Client,
    Server,
}

/// AWS-LC's reason for refusing a chain.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Refused(String);

/// An object of AWS-LC with the function that frees it.
struct Owned<T>(NonNull<T>, unsafe extern "C" fn(*mut T));

impl<T> Owned<T> {
    /// # Safety
    /// `pointer` is null, or it is an object that the caller owns and that `free` releases.
    unsafe fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Result<Self, Error> {
        let pointer = NonNull::new(pointer).ok_or(CertificateError::BadEncoding)?;
        Ok(Self(pointer, free))
    }

    const fn get(&self) -> *mut T {
        self.0.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: `new` requires that this function frees this object, and nothing else does.
        unsafe { (self.1)(self.get()) }
    }
}

fn parse(der: &CertificateDer<'_>) -> Result<Owned<sys::X509>, Error> {
    aws_lc_rs::init();
    let length = c_long::try_from(der.len()).map_err(|_| CertificateError::BadEncoding)?;
    let mut start = der.as_ptr();
    // SAFETY: the call reads at most `length` bytes of `der`, copies them, and returns a new object
    // or null.
    unsafe {
        Owned::new(
            sys::d2i_X509(null_mut(), &raw mut start, length),
            sys::X509_free,
        )
    }
}

/// Checks that `own` leads through `chain` to one of `authorities`, and that all of them are valid
/// at `now` and fit for `role`.
pub(super) fn verify_chain(
    own: &CertificateDer<'_>,
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
    role: Role,
    now: UnixTime,
) -> Result<(), Error> {
    let own = parse(own)?;
    let chain: Vec<_> = chain.iter().map(parse).collect::<Result<_, _>>()?;
    let purpose = match role {
        Role::Client => sys::X509_PURPOSE_SSL_CLIENT,
        Role::Server => sys::X509_PURPOSE_SSL_SERVER,
    };
    // Any authority in the trust store ends a chain, as in Java and rustls, even if it is not
    // self-signed.
    let flags = sys::X509_V_FLAG_PARTIAL_CHAIN.unsigned_abs().into();
    // SAFETY: every pointer comes from a live `Owned`. The store takes references of its own. The
    // stack and the context only borrow their contents, and are dropped before them because they
    // are declared later. The text of an error is a static C string.
    unsafe {
        let store = Owned::new(sys::X509_STORE_new(), sys::X509_STORE_free)?;
        for authority in authorities.iter().filter_map(|der| parse(der).ok()) {
            sys::X509_STORE_add_cert(store.get(), authority.get());
        }
        let untrusted = Owned::new(sys::OPENSSL_sk_new_null(), sys::OPENSSL_sk_free)?;
        for certificate in &chain {
            sys::OPENSSL_sk_push(untrusted.get(), certificate.get().cast());
        }
        let context = Owned::new(sys::X509_STORE_CTX_new(), sys::X509_STORE_CTX_free)?;
        let context = context.get();
        let is_valid =
            sys::X509_STORE_CTX_init(context, store.get(), own.get(), untrusted.get().cast()) == 1
                && sys::X509_STORE_CTX_set_purpose(context, purpose) == 1
                && {
                    sys::X509_STORE_CTX_set_flags(context, flags);
                    sys::X509_STORE_CTX_set_depth(context, DEPTH_MAX);
                    sys::X509_STORE_CTX_set_time_posix(context, 0, now.as_secs().cast_signed());
                    sys::X509_verify_cert(context) == 1
                };
        sys::ERR_clear_error();
        if is_valid {
            return Ok(());
        }
        let reason =
            sys::X509_verify_cert_error_string(sys::X509_STORE_CTX_get_error(context).into());
        let reason = Refused(CStr::from_ptr(reason).to_string_lossy().into_owned());
        Err(CertificateError::Other(OtherError(Arc::new(reason))).into())
    }
}

/// Whether the certificate is for this host name. `CN` counts only if `subjectAltName` has no DNS
/// name.
pub(super) fn names_host(own: &CertificateDer<'_>, host: &str) -> bool {
    parse(own).is_ok_and(|own| {
        // SAFETY: the call reads the certificate and `host.len()` bytes of `host`, and writes
        // nothing.
        unsafe {
            sys::X509_check_host(own.get(), host.as_ptr().cast(), host.len(), 0, null_mut()) == 1
        }
    })
}
