//! Tells systemd how a service is doing, if it asks for that with `NOTIFY_SOCKET`. Otherwise nothing here has an effect.

use quorate_net::NodeHandle;
use quorate_proto::v1 as pb;
use sd_notify::NotifyState;
use std::sync::Once;
use tokio::time::sleep;

/// Says that the service is ready, which ends the start of a unit of `Type=notify`. Only the first call counts.
pub(crate) fn ready() {
    static SAID: Once = Once::new();
    SAID.call_once(|| tell(NotifyState::Ready));
}

/// Feeds the watchdog of a unit with `WatchdogSec=`, for as long as the loop of this master answers. It needs no leader for that.
pub(crate) async fn feed_watchdog(master: NodeHandle) {
    let Some(limit) = sd_notify::watchdog_enabled() else { return };

    let feed = async {
        loop {
            // Even a refusal shows that the process is not stuck.
            let _answer = master.request(pb::ClientRequest { body: Some(pb::StatusRequest {}.into()) }).await;
            tell(NotifyState::Watchdog);
            sleep(limit / 3).await;
        }
    };
    tokio::select! {
        () = master.stopped() => {}
        () = feed => {}
    }
}

fn tell(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "the service manager at NOTIFY_SOCKET cannot be told how the service is doing");
    }
}
