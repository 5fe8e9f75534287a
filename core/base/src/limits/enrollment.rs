//! The limits of join tokens, and of the certificates that the cluster issues.

/// Maximum number of join tokens that have not expired.
pub const JOIN_TOKENS: usize = 1_000;
/// Maximum lifetime of a join token, in milliseconds.
pub const JOIN_TOKEN_MS: u64 = 365 * 86_400_000;
/// Maximum number of nodes that have joined with a token.
pub const ENROLLED_NODES: usize = 10_000;
/// Maximum length of the name of a node that joins with a token, in bytes.
pub const NODE_NAME_BYTES: usize = 55;
/// Maximum number of host names and addresses in the certificate of a master that joins with a token.
pub const NODE_HOSTS: usize = 64;
/// Maximum number of CAs that a node with automatic renewal trusts.
pub const TRUSTED_AUTHORITIES: usize = 16;
/// Maximum size of a CA's certificate or key, or of a certificate request, in bytes.
pub const PEM_BYTES: usize = 8 * 1024;
/// Minimum lifetime of the certificates that the cluster issues, in milliseconds.
pub const CERTIFICATE_MS_MIN: u64 = 30_000;
/// Maximum lifetime of the certificates that the cluster issues, in milliseconds.
pub const CERTIFICATE_MS: u64 = 5 * 365 * 86_400_000;
