//! The service `Auth`. Passwords are hashed here, so that none reaches the core.

use super::{Answer, Etcd, error, status};
use crate::{
    master::passwords::is_affordable_bcrypt,
    shared::{
        limits::{BCRYPT_COST, ETCD_CATCH_UP},
        rt::lock,
    },
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use pb::change_users_request::Change;
use quorate_core::{
    key_error::KeyError,
    level::BCRYPT_LEVEL,
    state::{Access, ROOT},
};
use quorate_proto::{
    etcd::{self, AuthResponse, Permission, ResponseHeader, UNBOUNDED, permission::Type},
    v1 as pb,
};
use tonic::Status;

impl Etcd {
    /// A response header with this master's newest revision.
    fn current_header(&self) -> Option<ResponseHeader> {
        self.header(lock(&self.api.node.view().gauges).state.revision.cast_signed())
    }

    async fn change_users(&self, change: Change) -> Answer<AuthResponse> {
        self.has_level().await?;
        self.change(|request_id| pb::ChangeUsersRequest { request_id, change: Some(change) })
            .await
            .map_err(status)?;

        // Waits so that the client's next call to this master sees the change.
        self.catch_up(ETCD_CATCH_UP).await;
        Ok(AuthResponse { header: self.current_header() })
    }

    /// Returns the newest users and roles. The caller must be root, or a user for whom `is_own` holds.
    async fn users(&self, is_own: impl Fn(&pb::User) -> bool) -> Answer<Access> {
        let access = self.newest_state().await?.access().clone();
        let caller = self.api.caller();
        if !access.user(&caller.user).is_ok_and(is_own) {
            access.rights(caller).and_then(|rights| rights.root()).map_err(status)?;
        }
        Ok(access)
    }

    /// Hashes a new password. Only root may set that of another user, and in the place of an etcd, any.
    async fn hashed(&self, user: String, password: Option<String>, given_hash: &str) -> Answer<pb::Password> {
        self.has_level().await?;
        let is_own = user == self.api.caller().user && !self.keeps_etcd_rights();
        self.permit(|rights| if is_own { rights.user() } else { rights.root() }).await?;

        let takes_bcrypt = self.standing().level >= BCRYPT_LEVEL;
        if !given_hash.is_empty() && password.as_ref().is_some_and(String::is_empty) {
            let hash = BASE64_STANDARD.decode(given_hash).ok().and_then(|hash| String::from_utf8(hash).ok());
            let hash = hash.filter(|hash| takes_bcrypt && is_affordable_bcrypt(hash)).ok_or_else(|| {
                Status::invalid_argument(format!(
                    "hashedPassword cannot be used: it must be a bcrypt hash of cost {} to {} in Base64, at feature level {BCRYPT_LEVEL}",
                    BCRYPT_COST.0, BCRYPT_COST.1
                ))
            })?;
            return Ok(pb::Password { user, hash });
        }

        let logins = &self.shared.logins;
        let scheme = logins.scheme.get().copied().filter(|_| takes_bcrypt).unwrap_or_default();
        let hash =
            logins.hashing(move || password.map(|it| scheme.hash(&it)).transpose()).await.map_err(status)?;
        Ok(pb::Password { user, hash: hash.map_err(Status::invalid_argument)?.unwrap_or_default() })
    }

    pub(super) async fn auth_status(&self, _: etcd::AuthStatusRequest) -> Answer<etcd::AuthStatusResponse> {
        drop(self.api.catch_up(ETCD_CATCH_UP).await);
        if self.keeps_etcd_rights() {
            self.permit(|rights| rights.root()).await?;
        }

        let &pb::AccessSettings { enabled, changes, .. } = self.api.access().settings();
        Ok(etcd::AuthStatusResponse {
            header: self.current_header(),
            enabled,
            auth_revision: changes.saturating_add(1),
        })
    }

    /// Checks a password, and returns a token. The first call after a takeover from etcd gives the cluster its key for tokens.
    pub(super) async fn authenticate(
        &self,
        request: etcd::AuthenticateRequest,
    ) -> Answer<etcd::AuthenticateResponse> {
        let quota = self.api.quota.as_ref().ok_or_else(|| error(KeyError::WrongPassword))?;
        let settings = self.api.access().settings().clone();
        if settings.enabled && settings.token_key.is_empty() {
            self.as_master().auth_enable(Default::default()).await?;
        }

        let token =
            self.shared.logins.log_in(quota, &request.name, &request.password).await.map_err(status)?;
        Ok(etcd::AuthenticateResponse { header: self.current_header(), token })
    }

    pub(super) async fn user_add(&self, request: etcd::AuthUserAddRequest) -> Answer<AuthResponse> {
        let password = (!request.options.unwrap_or_default().no_password).then_some(request.password);
        self.change_users(Change::AddUser(
            self.hashed(request.name, password, &request.hashed_password).await?,
        ))
        .await
    }

    pub(super) async fn user_change_password(
        &self,
        request: etcd::AuthUserChangePasswordRequest,
    ) -> Answer<AuthResponse> {
        // From etcd 3.5 on, a change to nothing leaves a user whom no password logs in.
        let is_removed =
            request.password.is_empty() && request.hashed_password.is_empty() && self.keeps_etcd_formats();
        let password = (!is_removed).then_some(request.password);

        let password = self.hashed(request.name, password, &request.hashed_password).await?;
        self.change_users(Change::SetPassword(password)).await
    }

    pub(super) async fn user_get(
        &self,
        request: etcd::AuthUserGetRequest,
    ) -> Answer<etcd::AuthUserGetResponse> {
        let roles = self
            .users(|own| own.name == request.name)
            .await?
            .user(&request.name)
            .map_err(status)?
            .roles
            .clone();
        Ok(etcd::AuthUserGetResponse { header: self.current_header(), roles })
    }

    pub(super) async fn user_list(&self, _: etcd::AuthUserListRequest) -> Answer<etcd::AuthUserListResponse> {
        let all = self.users(|_| false).await?.list(self.api.caller()).map_err(status)?;
        Ok(etcd::AuthUserListResponse {
            header: self.current_header(),
            users: all.users.into_iter().map(|it| it.name).collect(),
        })
    }

    pub(super) async fn role_get(
        &self,
        request: etcd::AuthRoleGetRequest,
    ) -> Answer<etcd::AuthRoleGetResponse> {
        let access = self.users(|own| own.roles.contains(&request.role)).await?;
        let role = access.role(&request.role).map_err(status)?;

        let all =
            Permission { perm_type: Type::Readwrite.into(), range_end: UNBOUNDED, ..Default::default() };
        Ok(etcd::AuthRoleGetResponse {
            header: self.current_header(),
            perm: if role.name == ROOT { vec![all] } else { role.permissions.clone() },
        })
    }

    pub(super) async fn role_list(&self, _: etcd::AuthRoleListRequest) -> Answer<etcd::AuthRoleListResponse> {
        let all = self.users(|_| false).await?.list(self.api.caller()).map_err(status)?;
        Ok(etcd::AuthRoleListResponse {
            header: self.current_header(),
            roles: all.roles.into_iter().map(|it| it.name).collect(),
        })
    }

    pub(super) async fn auth_enable(&self, _: etcd::AuthEnableRequest) -> Answer<AuthResponse> {
        self.change_users(Change::Enable(bytes::Bytes::new())).await
    }

    pub(super) async fn auth_disable(&self, _: etcd::AuthDisableRequest) -> Answer<AuthResponse> {
        self.change_users(Change::Disable(true)).await
    }

    pub(super) async fn user_delete(&self, request: etcd::AuthUserDeleteRequest) -> Answer<AuthResponse> {
        self.change_users(Change::DeleteUser(request.name)).await
    }

    pub(super) async fn user_grant_role(
        &self,
        request: etcd::AuthUserGrantRoleRequest,
    ) -> Answer<AuthResponse> {
        self.change_users(Change::GrantRole(request)).await
    }

    pub(super) async fn user_revoke_role(
        &self,
        request: etcd::AuthUserRevokeRoleRequest,
    ) -> Answer<AuthResponse> {
        self.change_users(Change::RevokeRole(request)).await
    }

    pub(super) async fn role_add(&self, request: etcd::AuthRoleAddRequest) -> Answer<AuthResponse> {
        self.change_users(Change::AddRole(request.name)).await
    }

    pub(super) async fn role_delete(&self, request: etcd::AuthRoleDeleteRequest) -> Answer<AuthResponse> {
        self.change_users(Change::DeleteRole(request.role)).await
    }

    pub(super) async fn role_grant_permission(
        &self,
        request: etcd::AuthRoleGrantPermissionRequest,
    ) -> Answer<AuthResponse> {
        self.change_users(Change::Grant(request)).await
    }

    pub(super) async fn role_revoke_permission(
        &self,
        request: etcd::AuthRoleRevokePermissionRequest,
    ) -> Answer<AuthResponse> {
        self.change_users(Change::Revoke(request)).await
    }
}
