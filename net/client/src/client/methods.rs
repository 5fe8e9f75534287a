//! One method for each common request.

use super::{Client, ClientError, call::Question};
use crate::{
    limits::CLIENT_CONNECT,
    rt::{Duration, timeout},
};
use bytes::Bytes;
use quorate_base::level::LEVEL_KEY;
use quorate_proto::{
    calls::{Call, CallV2},
    v1::{
        self as pb, client_reply::Body as Reply, client_request::Body as Ask, cluster_client::ClusterClient,
        compare_and_set_request,
    },
    v2::{self, doctor_client::DoctorClient},
    wire::Wire as _,
};

/// The prefix of the keys that hold alarms.
const ALARMS: &[u8] = b"/_frame/alarms/";

/// The condition of a compare-and-set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The key does not exist.
    Absent,
    /// The key has this value.
    Value(Bytes),
    /// The key was last changed at this revision.
    Revision(u64),
}

pub(super) fn unexpected_reply() -> ClientError {
    let message = "a master answered something else than was asked: is its version older?".to_owned();
    ClientError::Refused { code: pb::RefusalCode::Unspecified, message }
}

/// Rounds up to 1, because 0 stands for the cluster's default, as `None` does.
fn milliseconds(time: Option<Duration>) -> u64 {
    time.map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1))
}

/// Each method tries until the deadline of the options, and returns the errors listed at [`ClientError`]. A change is applied at
/// most once.
impl Client {
    /// Sends any request that has a single reply. The methods below are short forms of this.
    ///
    /// A change is applied at most once: the client sets the `request_id` and overwrites a given one.
    ///
    /// ```no_run
    /// # async fn example(client: quorate_client::Client) -> Result<(), quorate_client::ClientError> {
    /// use quorate_client::api;
    ///
    /// let running = api::ListJobsRequest { state: api::JobState::Running.into(), ..Default::default() };
    /// for status in client.call(running).await?.jobs {
    ///     println!("{:?}: {:?}", status.job, status.counts);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn call<C: Call>(&self, request: C) -> Result<C::Reply, ClientError> {
        C::reply(self.call_any(request.into()).await?).ok_or_else(unexpected_reply)
    }

    /// Like [`call`](Self::call), for a request whose kind is only known at run time.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn call_any(&self, request: Ask) -> Result<Reply, ClientError> {
        self.inner.call(request.into()).await?.reply.body.ok_or_else(unexpected_reply)
    }

    /// Like [`call_any`](Self::call_any), for a request of `quorate.v1` or `quorate.v2`. The reply comes with its tail.
    ///
    /// A master of version 0.3.0 or older is asked the same in `quorate.v1`, and its reply has no tail.
    ///
    /// # Errors
    /// See [`ClientError`]. A request that `quorate.v1` cannot say is refused below feature level 10.
    pub async fn call_with_tail(&self, request: impl Into<v2::AnyRequest>) -> Result<v2::Reply, ClientError> {
        let answer = self.inner.call(Question::WithTail(Box::new(request.into()))).await?;
        Ok(answer.into())
    }

    /// Like [`call`](Self::call), for a request of `quorate.v2` about collections, channels or segments.
    ///
    /// # Errors
    /// See [`call_with_tail`](Self::call_with_tail).
    pub async fn call_v2<C: CallV2>(&self, request: C) -> Result<C::Reply, ClientError> {
        C::reply(self.call_with_tail(request.into()).await?).ok_or_else(unexpected_reply)
    }

    /// Sets a key.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<pb::PutReply, ClientError> {
        self.call(pb::PutRequest { request_id: None, key: key.into(), value: value.into() }).await
    }

    /// Reads a key, linearizable.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<pb::GetReply, ClientError> {
        self.call(pb::GetRequest { key: key.into(), stale: false }).await
    }

    /// Reads a key with the options of the request.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get_with(&self, request: pb::GetRequest) -> Result<pb::GetReply, ClientError> {
        self.call(request).await
    }

    /// Deletes a key. It is no error if the key does not exist.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<pb::DeleteReply, ClientError> {
        self.call(pb::DeleteRequest { request_id: None, key: key.into() }).await
    }

    /// Sets a key if the condition holds. It is no error if it does not: the reply says so.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn compare_and_set(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        new_value: impl Into<Bytes>,
    ) -> Result<pb::CompareAndSetReply, ClientError> {
        let expected = match expected {
            Expected::Absent => compare_and_set_request::Expected::Absent(true),
            Expected::Value(value) => compare_and_set_request::Expected::Value(value),
            Expected::Revision(revision) => compare_and_set_request::Expected::ModRevision(revision),
        };

        let key = key.into();
        let expected = Some(expected);
        let new_value = new_value.into();
        self.call(pb::CompareAndSetRequest { request_id: None, key, expected, new_value }).await
    }

    /// One page of keys.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list(&self, request: pb::ListRequest) -> Result<pb::ListReply, ClientError> {
        self.call(request).await
    }

    /// Submits a job. With an empty id the cluster chooses one.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn submit_job(
        &self,
        id: &str,
        specification: pb::JobSpecification,
    ) -> Result<pb::JobStatus, ClientError> {
        let id = id.to_owned();
        let specification = Some(specification);
        self.call(pb::SubmitJobRequest { request_id: None, id, specification }).await
    }

    /// One job, with a page of its tasks if the request asks for them.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get_job(&self, request: pb::GetJobRequest) -> Result<pb::JobStatus, ClientError> {
        self.call(request).await
    }

    /// One page of jobs.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_jobs(&self, request: pb::ListJobsRequest) -> Result<pb::ListJobsReply, ClientError> {
        self.call(request).await
    }

    /// Asks for a job to be stopped, and forces it after `timeout`. `None`: the cluster's default.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn cancel_job(
        &self,
        id: &str,
        timeout: Option<Duration>,
    ) -> Result<pb::JobStatus, ClientError> {
        let timeout_ms = milliseconds(timeout);
        self.call(pb::CancelJobRequest { request_id: None, id: id.to_owned(), timeout_ms }).await
    }

    /// Removes a job that has ended.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn delete_job(&self, id: &str) -> Result<(), ClientError> {
        self.call(pb::DeleteJobRequest { request_id: None, id: id.to_owned() }).await.map(drop)
    }

    /// One page of executors.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn list_executors(
        &self,
        request: pb::ListExecutorsRequest,
    ) -> Result<pb::ListExecutorsReply, ClientError> {
        self.call(request).await
    }

    /// One executor, with the attempts that it holds.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn get_executor(&self, executor: u64) -> Result<pb::ExecutorStatus, ClientError> {
        self.call(pb::GetExecutorRequest { executor }).await
    }

    /// Sets whether an executor takes new tasks, and what happens to its running tasks; after `deadline` the remaining ones
    /// are ended. `None`: the cluster's default. Returns the executor's current status, unless it is gone.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn drain_executor(
        &self,
        executor: u64,
        drain: pb::ExecutorDrain,
        deadline: Option<Duration>,
    ) -> Result<Option<pb::ExecutorStatus>, ClientError> {
        let drain = drain.into();
        let deadline_ms = milliseconds(deadline);
        let request = pb::DrainExecutorRequest { request_id: None, executor, drain, deadline_ms };
        self.call(request).await.map(|it| it.executor)
    }

    /// Drains an executor, removes it when it runs nothing any more, and refuses it from then on.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn remove_executor(&self, executor: u64) -> Result<(), ClientError> {
        self.call(pb::RemoveExecutorRequest { request_id: None, executor }).await.map(drop)
    }

    /// Changes the members of the cluster: all of these steps, or none.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn change_members(
        &self,
        changes: Vec<pb::MemberChange>,
    ) -> Result<pb::Membership, ClientError> {
        let made = self.call(pb::ChangeMembersRequest { request_id: None, changes }).await?;
        Ok(made.membership.unwrap_or_default())
    }

    /// The alarms, which keep the cluster from taking more data.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn alarms(&self) -> Result<Vec<pb::Alarm>, ClientError> {
        let prefix = Bytes::from_static(ALARMS);
        let found = self.list(pb::ListRequest { prefix, ..pb::ListRequest::default() }).await?;
        // A record that does not decode still counts as an alarm.
        Ok(found.items.into_iter().map(|item| pb::Alarm::decode(item.value).unwrap_or_default()).collect())
    }

    /// Clears the alarm of one master, or all alarms, so that the cluster takes new data again. Returns the cleared
    /// alarms.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn disarm_alarm(&self, node: Option<u64>) -> Result<Vec<pb::Alarm>, ClientError> {
        let request = pb::DisarmAlarmRequest { request_id: None, node: node.unwrap_or(0) };
        self.call(request).await.map(|it| it.alarms)
    }

    /// Limits the feature level to `most`, or lets it rise (`None`). Returns the level at the time of the decision.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn hold_level(&self, most: Option<u32>) -> Result<pb::HoldLevelReply, ClientError> {
        self.call(pb::HoldLevelRequest { request_id: None, most: most.unwrap_or(0) }).await
    }

    /// The limit of the feature level, and what is known about it.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn level(&self) -> Result<pb::FeatureLevel, ClientError> {
        let found = self.get(LEVEL_KEY).await?.item;
        Ok(found.map(|item| pb::FeatureLevel::decode(item.value).unwrap_or_default()).unwrap_or_default())
    }

    /// The masters, and which of them leads.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn members(&self) -> Result<pb::ListMembersReply, ClientError> {
        self.call(pb::ListMembersRequest { stale: false }).await
    }

    /// The members as the master that is asked knows them. Works without a leader as well.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn known_members(&self) -> Result<pb::ListMembersReply, ClientError> {
        self.call(pb::ListMembersRequest { stale: true }).await
    }

    /// Makes another voter the leader: `to`, or else the voter with most of the log. Returns the new leader.
    ///
    /// # Errors
    /// See [`ClientError`]. Safe to retry.
    pub async fn transfer_leader(&self, to: Option<u64>) -> Result<u64, ClientError> {
        // Names the present leader, so that a retry after a lost answer does not move the leadership a second time.
        let from = if to.is_some() { 0 } else { self.leader().await?.leader };
        self.call(pb::TransferLeaderRequest { to: to.unwrap_or(0), from }).await.map(|it| it.leader)
    }

    /// The leader as the master that is asked knows it.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn leader(&self) -> Result<pb::GetLeaderReply, ClientError> {
        self.call(pb::GetLeaderRequest {}).await
    }

    /// What one of the masters finds wrong with the cluster. Works without a leader as well.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub async fn examine(&self, request: v2::ExamineRequest) -> Result<v2::Examination, ClientError> {
        let ask = |channel| async move { DoctorClient::new(channel).examine(request).await };
        Ok(self.inner.with_retries(self.inner.deadline(), ask).await?.into_inner())
    }

    /// Calls the service that admits nodes and renews their certificates, with retries.
    ///
    /// # Errors
    /// See [`ClientError`].
    #[doc(hidden)]
    pub async fn enrollment<T, F>(
        &self,
        call: impl Fn(v2::enrollment_client::EnrollmentClient<crate::Connection>) -> F + Send + Sync,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>> + Send,
    {
        let ask = |channel| call(v2::enrollment_client::EnrollmentClient::new(channel));
        Ok(self.inner.with_retries(self.inner.deadline(), ask).await?.into_inner())
    }

    /// The status of one master. Only one try, because that master may be down.
    ///
    /// # Errors
    /// `BadEndpoint`, `Unreachable`, or what that master refuses.
    pub async fn status(&self, endpoint: &str) -> Result<pb::StatusReply, ClientError> {
        let address = super::endpoints::parse(endpoint)?;
        let unreachable = |last| ClientError::Unreachable { endpoints: vec![address.clone()], last };
        let channel = self.inner.channels.get(&address).map_err(unreachable)?;

        let limit = self.inner.options.request_timeout.min(CLIENT_CONNECT * 2);
        let asked = async move { ClusterClient::new(channel).status(pb::StatusRequest {}).await };
        match timeout(limit, asked).await {
            Some(Ok(reply)) => Ok(reply.into_inner()),
            Some(Err(status)) => Err(match crate::errors::refusal_of(&status) {
                Some(refused) => ClientError::Refused { code: refused.code(), message: refused.message },
                None => unreachable(crate::errors::describe(&status)),
            }),
            None => {
                self.inner.channels.forget(&address);
                Err(unreachable("no answer in time".to_owned()))
            }
        }
    }
}
