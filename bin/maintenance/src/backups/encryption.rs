//! Encrypts backups in the format of age (<https://age-encryption.org/v1>), and decrypts them.

#![allow(deprecated, reason = "age prefers post-quantum keys, but most users have X25519 keys")]

use age::{Decryptor, IdentityFile, pq, stream::StreamWriter, x25519};
use quorate_net::server::{Encryption, Encryptor};
use std::{
    fmt,
    io::{self, Read, Write},
    str::FromStr,
    sync::{Arc, Mutex, PoisonError},
};

const SIGNATURE: &[u8] = b"age-encryption.org/";

/// Whether a file that begins with these bytes is encrypted.
#[must_use]
pub fn is_encrypted(beginning: &[u8]) -> bool {
    beginning.starts_with(SIGNATURE)
}

/// The public keys to which backups are encrypted. There is at least one, and age allows only one kind in a file.
#[derive(Clone)]
pub struct Recipients {
    keys: Vec<Arc<dyn age::Recipient + Send + Sync>>,
    are_post_quantum: bool,
}

impl fmt::Debug for Recipients {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} recipients", self.keys.len())
    }
}

impl FromStr for Recipients {
    type Err = String;

    /// Reads a comma-separated list. An error does not quote the text, which may be a private key by mistake.
    fn from_str(text: &str) -> Result<Self, String> {
        let words = Vec::from_iter(text.split(',').map(str::trim).filter(|it| !it.is_empty()));
        let mut all = Self { keys: Vec::new(), are_post_quantum: false };

        for (number, word) in (1..).zip(words) {
            let (key, is_post_quantum): (Arc<dyn age::Recipient + Send + Sync>, _) =
                match (word.parse::<x25519::Recipient>(), word.parse::<pq::Recipient>()) {
                    (Ok(key), _) => (Arc::new(key), false),
                    (_, Ok(key)) => (Arc::new(key), true),
                    _ => {
                        return Err(format!(
                            "item {number} is not a public key from `age-keygen`, which begins with age1"
                        ));
                    }
                };
            if number > 1 && is_post_quantum != all.are_post_quantum {
                return Err("age cannot mix post-quantum keys (age1pq1...) with other keys".to_owned());
            }
            all.keys.push(key);
            all.are_post_quantum = is_post_quantum;
        }

        if all.keys.is_empty() { Err("the list has no key".to_owned()) } else { Ok(all) }
    }
}

impl Recipients {
    /// Adds a new key, with which the caller can read one file back. That key is never stored.
    pub(super) fn with_temporary_key(&self) -> (Self, Identities) {
        let mut all = self.clone();
        let identity: Box<dyn age::Identity + Send + Sync> = if self.are_post_quantum {
            let identity = pq::Identity::generate();
            all.keys.push(Arc::new(identity.to_public()));
            Box::new(identity)
        } else {
            let identity = x25519::Identity::generate();
            all.keys.push(Arc::new(identity.to_public()));
            Box::new(identity)
        };
        (all, Identities { keys: vec![identity], public_keys: Vec::new() })
    }
}

impl Encryption for Recipients {
    fn begin(&self) -> Box<dyn Encryptor> {
        let keys = self.keys.iter().map(|key| key.as_ref() as &dyn age::Recipient);
        let encryptor =
            age::Encryptor::with_recipients(keys).expect("there are keys, and all are of one kind");

        let output = Buffer::default();
        let writer = encryptor.wrap_output(output.clone()).expect("memory can be written");
        Box::new(EncryptedFile { writer, output })
    }
}

/// The encrypted bytes that have not been taken yet. age's writer does not lend its output.
#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Buffer {
    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct EncryptedFile {
    writer: StreamWriter<Buffer>,
    output: Buffer,
}

impl Encryptor for EncryptedFile {
    fn encrypt(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.writer.write_all(bytes).expect("memory can be written");
        self.output.take()
    }

    fn finish(self: Box<Self>) -> Vec<u8> {
        self.writer.finish().expect("memory can be written").take()
    }
}

/// The private keys with which a backup is decrypted.
pub struct Identities {
    keys: Vec<Box<dyn age::Identity + Send + Sync>>,
    /// The recipients that belong to the keys, if they were read from a file.
    pub public_keys: Vec<String>,
}

impl fmt::Debug for Identities {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} identities", self.keys.len())
    }
}

impl FromStr for Identities {
    type Err = String;

    /// Reads the text of a file from `age-keygen`.
    fn from_str(text: &str) -> Result<Self, String> {
        let lines = Vec::from_iter(text.lines().map(str::trim)).join("\n");
        let file = IdentityFile::from_buffer(lines.as_bytes()).map_err(|error| error.to_string())?;

        let mut public = Vec::new();
        file.write_recipients_file(&mut public).map_err(|_| "it has no private key from `age-keygen`")?;

        let public_keys = String::from_utf8_lossy(&public).lines().map(str::to_owned).collect();
        Ok(Self { keys: file.into_identities().map_err(|error| error.to_string())?, public_keys })
    }
}

impl Identities {
    /// Returns a reader of the plain bytes, which fails if the file is changed or cut off.
    ///
    /// # Errors
    /// The file's header is damaged, or the file is not encrypted to any of these keys.
    pub fn decrypt<R: Read>(&self, file: R) -> io::Result<impl Read + use<R>> {
        let keys = self.keys.iter().map(|key| key.as_ref() as &dyn age::Identity);
        Decryptor::new(file).and_then(|it| it.decrypt(keys)).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use age::secrecy::ExposeSecret as _;

    fn pairs() -> [(String, String); 2] {
        let (classic, post_quantum) = (x25519::Identity::generate(), pq::Identity::generate());
        [
            (classic.to_public().to_string(), classic.to_string().expose_secret().to_owned()),
            (post_quantum.to_public().to_string(), post_quantum.to_string().expose_secret().to_owned()),
        ]
    }

    fn read(identities: &Identities, file: &[u8]) -> io::Result<Vec<u8>> {
        let mut plain = Vec::new();
        identities.decrypt(file)?.read_to_end(&mut plain).map(|_| plain)
    }

    #[test]
    fn only_the_recipient_and_the_temporary_key_read_a_complete_file() {
        for ((public, private), (_, other)) in pairs().into_iter().zip(pairs()) {
            let (recipients, temporary) = public.parse::<Recipients>().unwrap().with_temporary_key();
            let mut encryptor = recipients.begin();
            let file = [encryptor.encrypt(b"ab"), encryptor.encrypt(b"c"), encryptor.finish()].concat();
            let own = format!("# created: today\r\n{private} \r\n").parse().unwrap();

            assert!(is_encrypted(&file));
            assert_eq!(read(&own, &file).unwrap(), b"abc");
            assert_eq!(read(&temporary, &file).unwrap(), b"abc");
            assert!(read(&other.parse().unwrap(), &file).is_err());
            assert!(read(&own, &file[..file.len() - 1]).is_err());
        }
    }

    #[test]
    fn a_wrong_list_of_recipients_is_rejected_without_being_quoted() {
        let [(classic, private), (post_quantum, _)] = pairs();

        for list in
            [" , ".to_owned(), private.clone(), format!("{classic},{post_quantum}"), format!("{classic},x")]
        {
            assert!(!list.parse::<Recipients>().unwrap_err().contains(&private));
        }
    }
}
