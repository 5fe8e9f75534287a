//! The files of one node: its key, its certificate, its CAs and the addresses of its masters.

use super::Error;
use quorate_net::{
    Client, ClientOptions, Credentials, issuing,
    storage::{make_directory, private_file},
    tls::{Connector, Tls, TlsFiles},
};
use quorate_proto::v2;
use std::{
    fs::{self, File},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
};

pub(super) const AUTHORITIES: &str = "ca.pem";
pub(super) const CERTIFICATE: &str = "cert.pem";
const KEY: &str = "key.pem";
const ENDPOINTS: &str = "endpoints";
/// Shows that Quorate has created the directory, and so may replace its files.
const MARK: &str = ".quorate";
const PEM_END: &str = "-----END CERTIFICATE-----\n";

/// A directory that `quorate init` or `quorate join` has created. Only its owner can read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialsDirectory(PathBuf);

impl CredentialsDirectory {
    /// Refers to a directory without looking at it.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// Refers to the directory of a node that has joined.
    ///
    /// # Errors
    /// It is not such a directory, or cannot be read.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, Error> {
        let directory = Self::at(path);
        match [MARK, CERTIFICATE].iter().try_for_each(|name| File::open(directory.0.join(name)).map(drop)) {
            Ok(()) => Ok(directory),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(Error::Local(format!(
                "{} has no credentials from `quorate init` or `quorate join`",
                directory.0.display()
            ))),
            Err(error) => Err(directory.failed("read", "", &error)),
        }
    }

    /// Creates the directory and a key, unless an earlier call has done so.
    ///
    /// # Errors
    /// The directory contains files of somebody else, or cannot be written.
    pub fn create(&self) -> Result<(), Error> {
        make_directory(&self.0).map_err(|error| self.failed("create", "", &error))?;

        if !self.has(MARK) {
            let mut names = fs::read_dir(&self.0).map_err(|error| self.failed("read", "", &error))?;
            if names.next().is_some() {
                return Err(format!("{} contains files that Quorate did not create", self.0.display()).into());
            }
            let mark = private_file().create(true).open(self.0.join(MARK));
            mark.map_err(|error| self.failed("create", MARK, &error))?;
        }

        if self.has(KEY) { Ok(()) } else { self.write(KEY, &issuing::new_key()?) }
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The files that TLS loads.
    #[must_use]
    pub fn tls_files(&self) -> TlsFiles {
        let [ca, cert, key] = [AUTHORITIES, CERTIFICATE, KEY].map(|name| Some(self.0.join(name)));
        TlsFiles { ca, cert, key, crl: None }
    }

    /// The client addresses of the masters, as of the last renewal.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn endpoints(&self) -> Result<Vec<String>, Error> {
        Ok(self.read(ENDPOINTS)?.split_whitespace().map(str::to_owned).collect())
    }

    /// The node's id, and its certificates as they are in the files. `None`: the node has no certificate yet.
    ///
    /// # Errors
    /// A file is damaged.
    pub fn describe(&self) -> Result<Option<(String, v2::CertificatesInUse)>, Error> {
        if !self.has(CERTIFICATE) {
            return Ok(None);
        }

        let (own, authorities) = self.certificates()?;
        Ok(Some(issuing::describe(&own, &authorities)?))
    }

    /// Connects to masters, at any of their addresses, with the node's certificate.
    ///
    /// # Errors
    /// A file cannot be used, or the certificate has expired.
    pub fn connector(&self) -> Result<Connector, Error> {
        connector(self.tls_files())
    }

    /// Proves that its sender has the node's key.
    ///
    /// # Errors
    /// The key cannot be read.
    pub fn signing_request(&self) -> Result<String, Error> {
        Ok(issuing::signing_request(&self.read(KEY)?)?)
    }

    /// Stores what the cluster has sent. The process can start after a crash at any point.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn store(&self, files: &v2::NodeFiles) -> Result<(), Error> {
        let mut authorities = if files.keeps_authorities { self.authorities()? } else { Vec::new() };
        for new in &files.authorities {
            let der = issuing::decode(new)?;
            if authorities.iter().all(|old| issuing::decode(old).ok().as_ref() != Some(&der)) {
                authorities.push(new.clone());
            }
        }

        let endpoints = (ENDPOINTS, files.endpoints.iter().map(|it| format!("{it}\n")).collect());
        let mut steps =
            [endpoints, (AUTHORITIES, authorities.concat()), (CERTIFICATE, files.certificate.clone())];

        // A first certificate shows that the other files are complete. A later one comes from a CA that is already trusted, and
        // must be in place before the old CA goes.
        if self.has(CERTIFICATE) {
            steps.reverse();
        }

        let is_new =
            |(name, text): &&(&str, String)| !text.is_empty() && self.read(name).ok().as_ref() != Some(text);
        steps.iter().filter(is_new).try_for_each(|(name, text)| self.write(name, text))
    }

    /// The certificates of the CAs, in PEM format.
    pub(super) fn authorities(&self) -> Result<Vec<String>, Error> {
        let text = self.read(AUTHORITIES)?;
        Ok(text.split_inclusive(PEM_END).filter(|it| !it.trim().is_empty()).map(str::to_owned).collect())
    }

    /// The node's certificate and those of its CAs, in DER format.
    pub(super) fn certificates(&self) -> Result<(Vec<u8>, Vec<Vec<u8>>), Error> {
        let decode = |name, text: &str| {
            issuing::decode(text).map_err(|why| format!("{}: {why}", self.0.join(name).display()))
        };
        let authorities =
            self.authorities()?.iter().map(|it| decode(AUTHORITIES, it)).collect::<Result<_, _>>()?;
        Ok((decode(CERTIFICATE, &self.read(CERTIFICATE)?)?, authorities))
    }

    /// A client that verifies the masters with the CAs in a file, and shows no certificate.
    pub(super) fn anonymous_client(
        &self,
        file: &str,
        endpoints: &[String],
        options: ClientOptions,
    ) -> Result<Client, Error> {
        let tls = connector(TlsFiles { ca: Some(self.0.join(file)), ..TlsFiles::default() })?;
        Ok(Client::with_credentials(endpoints, options, Credentials::from(Some(tls)))?)
    }

    /// Whether a file exists.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.join(name).exists()
    }

    /// Reads a file.
    ///
    /// # Errors
    /// The system's error, with the path.
    pub fn read(&self, name: &str) -> Result<String, Error> {
        fs::read_to_string(self.0.join(name)).map_err(|error| self.failed("read", name, &error))
    }

    /// Replaces a file atomically and durably. The file belongs to the directory's owner, even if root writes it.
    ///
    /// # Errors
    /// The system's error, with the path.
    pub fn write(&self, name: &str, text: &str) -> Result<(), Error> {
        let aside = self.0.join(format!(".{name}.{}", std::process::id()));
        let write = || {
            let directory = File::open(&self.0)?;
            let owner = directory.metadata()?;

            // The owner may have left anything under that name, so it is not opened.
            drop(fs::remove_file(&aside));
            let mut file = private_file().create_new(true).open(&aside)?;
            if file.metadata()?.uid() != owner.uid() {
                fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
            }

            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&aside, self.0.join(name))?;
            directory.sync_all()
        };

        write().map_err(|error| {
            drop(fs::remove_file(&aside));
            self.failed("write", name, &error)
        })
    }

    /// Deletes a file, if it exists.
    ///
    /// # Errors
    /// The system's error, with the path.
    pub fn remove(&self, name: &str) -> Result<(), Error> {
        match fs::remove_file(self.0.join(name)).and_then(|()| File::open(&self.0)?.sync_all()) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(self.failed("delete", name, &error)),
            _ => Ok(()),
        }
    }

    fn failed(&self, verb: &str, name: &str, error: &io::Error) -> Error {
        Error::Local(format!("cannot {verb} {}: {error}", self.0.join(name).display()))
    }
}

fn connector(files: TlsFiles) -> Result<Connector, Error> {
    Ok(Tls::load(files)?.connector(Some(issuing::MASTER_NAME.to_owned()))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::message;

    #[test]
    fn a_directory_with_other_files_is_left_alone() {
        let place = tempfile::tempdir().unwrap();
        fs::write(place.path().join(KEY), "mine").unwrap();

        assert!(CredentialsDirectory::at(place.path()).create().is_err());
        assert_eq!(fs::read_dir(place.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_second_creation_keeps_the_key() {
        let place = tempfile::tempdir().unwrap();
        let directory = CredentialsDirectory::at(place.path().join("new"));

        let keys = [(); 2].map(|()| directory.create().and_then(|()| directory.read(KEY)).unwrap());
        assert_eq!(keys[0], keys[1]);
    }

    #[test]
    fn authorities_are_added_during_a_rotation_and_replaced_after_it() {
        let place = tempfile::tempdir().unwrap();
        let directory = CredentialsDirectory::at(place.path());
        let [old, new] = [(); 2].map(|()| issuing::new_authority().unwrap().certificate);

        for (sent, keeps, expected) in [
            (&old, false, vec![&old]),
            (&new, true, vec![&old, &new]),
            (&new, true, vec![&old, &new]),
            (&new, false, vec![&new]),
        ] {
            directory
                .store(&message!(v2::NodeFiles { authorities: vec![sent.clone()], keeps_authorities: keeps }))
                .unwrap();
            assert_eq!(Vec::from_iter(&directory.authorities().unwrap()), expected);
        }
    }
}
