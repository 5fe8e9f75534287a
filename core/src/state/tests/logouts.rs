//! The logins that their users have ended.

use super::*;
use crate::{command::AddedCommand, limits::ENDED_LOGINS};
use pb::change_users_request::Change;
use quorate_proto::v2;

#[test]
fn a_logout_ends_one_login_and_holds_when_the_list_is_full() {
    let ann = || pb::Password { user: "ann".into(), hash: String::new() };
    let log_out = |world: &mut World, login| {
        let mut request = v2::EndLoginRequest::default();
        request.user = "ann".into();
        request.login = login;
        world.apply_full(None, AddedCommand::EndLogin(request).into());
    };
    let ended = |world: &World| [9, 10, 11].map(|login| world.state.access().has_ended("ann", login));

    let mut world = World::at_level_10();
    world.client(Command::Users { change: Change::AddUser(ann()).into() });
    log_out(&mut world, 10);
    assert_eq!(ended(&world), [false, true, false]);
    assert!(!world.state.access().has_ended("bob", 10));

    for login in (100..).take(ENDED_LOGINS) {
        log_out(&mut world, login);
    }
    assert_eq!(ended(&world), [true, true, false]);

    world.client(Command::Users { change: Change::SetPassword(ann()).into() });
    assert_eq!(ended(&world), [false; 3]);
}

#[test]
fn a_downgrade_ends_the_tokens_of_those_who_have_logged_out() {
    let mut world = World::at_level_10();
    for user in ["ann", "bob"] {
        let password = pb::Password { user: user.into(), hash: String::new() };
        world.client(Command::Users { change: Change::AddUser(password).into() });
    }
    let mut request = v2::EndLoginRequest::default();
    request.user = "ann".into();
    request.login = 1;
    world.apply_full(None, AddedCommand::EndLogin(request).into());
    let issued = world.state.index().0;

    world.client(Command::HoldLevel { most: 9 });
    world.internal(Command::SetLevel { level: 9 });
    let is_ended = |user| world.state.access().user(user).unwrap().since > issued;
    assert_eq!(["ann", "bob"].map(is_ended), [true, false]);
}
