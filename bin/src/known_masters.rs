//! Keeps the masters that an executor or a worker has heard of in its directory, so that it finds its cluster after a restart
//! although all of its `endpoints` have been exchanged.

use quorate_net::Client;
use std::{
    collections::BTreeMap,
    convert::Infallible,
    fs,
    io::{self, Write as _},
    path::Path,
    time::Duration,
};

/// JSON: the endpoints of the settings, and the members to which those have led.
const FILE: &str = ".quorate-masters";
const PERIOD: Duration = Duration::from_secs(1);

type Known = (Vec<String>, BTreeMap<u64, String>);

/// Tells a client of the kept masters. Whoever has changed the endpoints since may mean another cluster, so then it does not.
pub(crate) fn recall(client: &Client, directory: &Path) {
    let path = directory.join(FILE);
    let Ok(bytes) = fs::read(&path) else { return };

    match serde_json::from_slice::<Known>(&bytes) {
        Ok((endpoints, members)) if endpoints == client.endpoints() => client.fall_back_on(members),
        Ok(_) => {}
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "only the endpoints of the settings are asked");
        }
    }
}

/// Writes the file whenever the client has heard of other members.
pub(crate) async fn keep(client: &Client, directory: &Path) -> Infallible {
    let mut kept = client.heard_members();

    loop {
        tokio::time::sleep(PERIOD).await;
        let heard = client.heard_members();
        if heard == kept || heard.is_empty() {
            continue;
        }

        kept.clone_from(&heard);
        let known = (client.endpoints(), heard);
        let path = directory.join(FILE);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || write(&path, &known)).await {
            tracing::warn!(%error, "the masters cannot be kept for the next start: keep `endpoints` current");
        }
    }
}

fn write(path: &Path, known: &Known) -> io::Result<()> {
    let aside = path.with_added_extension("new");
    let mut file = fs::File::create(&aside)?;
    file.write_all(&serde_json::to_vec(known)?)?;
    file.sync_all()?;
    fs::rename(aside, path)
}
