//! `barnabas user`: manages SCRAM users.

mod password;

use std::num::NonZeroU32;

use broker_admin::acls::{Acl, AuthorizerState};
use broker_admin::users::User;
use broker_admin::{acls, users};
use broker_client::cluster::Cluster;
use clap::{Args, Subcommand, ValueEnum};
use controller::acl::{ALLOW, AclBinding, AclBindingFilter};
use node_common::principal::Principal;
use node_common::scram::ScramMechanism;
use node_common::shell;

use self::password::PasswordArgs;
use super::confirm::ConfirmArgs;
use super::failure::Failure;
use super::output::{print_stderr, print_stderr_lines};
use super::session::{ClusterArgs, OutputArgs, Printable};
use super::style::print_done;
use super::table::{heading, table};

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// List SCRAM users and their mechanisms.
    #[command(after_help = "Example:\n  barnabas user list")]
    List(ListArgs),
    /// Create a SCRAM user.
    #[command(after_help = CREATE_EXAMPLES)]
    Create(CreateArgs),
    /// Change a user's password.
    #[command(after_help = "Example:\n  barnabas user password alice --password-file new.txt")]
    Password(ChangeArgs),
    /// Delete SCRAM users and their allow ACLs. Their deny ACLs and quotas are kept.
    #[command(after_help = "Example:\n  barnabas user delete alice --yes")]
    Delete(DeleteArgs),
}

const CREATE_EXAMPLES: &str = "Examples:\n  barnabas user create alice\n      Prompt for the password.\n  openssl rand -base64 \
     24 | tee alice.txt | barnabas user create alice\n      Generate a password and save it in a \
     file.";

#[derive(Debug, Args)]
pub(super) struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// The user name. The principal in ACLs is User:NAME.
    name: String,
    /// Only create a credential for this mechanism [default: both, so that any client can authenticate].
    #[arg(long, value_enum, ignore_case = true)]
    mechanism: Option<Mechanism>,
    /// Hash iterations. More make both password guessing and authentication slower.
    #[arg(long, value_name = "N", default_value_t = users::DEFAULT_ITERATIONS)]
    iterations: NonZeroU32,
    #[command(flatten)]
    password: PasswordArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct ChangeArgs {
    /// The user name.
    name: String,
    #[command(flatten)]
    password: PasswordArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct DeleteArgs {
    /// The users to delete.
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Mechanism {
    #[value(name = "SCRAM-SHA-256")]
    Sha256,
    #[value(name = "SCRAM-SHA-512")]
    Sha512,
}

impl Mechanism {
    fn scram(self) -> ScramMechanism {
        match self {
            Self::Sha256 => ScramMechanism::Sha256,
            Self::Sha512 => ScramMechanism::Sha512,
        }
    }
}

impl UserCommand {
    pub(super) fn run(self) -> Result<(), Failure> {
        match self {
            Self::List(args) => {
                let users =
                    args.cluster.run(async |cluster| Ok(users::list(&cluster, None).await?))?;
                args.output.show(&users)
            }
            Self::Create(args) => args.run(),
            Self::Password(args) => args.run(),
            Self::Delete(args) => args.run(),
        }
    }
}

/// `--password` is the login's, as in every command. Here it is easily mistaken for the new password.
fn reject_login_password(cluster: &ClusterArgs) -> Result<(), Failure> {
    if cluster.reach().nodes().security.has_only_password() {
        return Err(Failure::usage(
            "--password is the password of --user; enter the new password at the prompt, or pass --password-file",
        ));
    }
    Ok(())
}

impl CreateArgs {
    fn run(&self) -> Result<(), Failure> {
        reject_login_password(&self.cluster)?;
        self.cluster.run(async |cluster| {
            if !users::list(&cluster, Some(&self.name)).await?.is_empty() {
                let name = &self.name;
                return Err(Failure::new(format!(
                    "user {name} already exists; change the password with barnabas user password {}",
                    shell::operand(name)
                )));
            }
            let password = self.password.read(&self.name)?;
            let both = [Mechanism::Sha256, Mechanism::Sha512];
            for mechanism in both.into_iter().filter(|entry| self.mechanism.is_none_or(|selected| selected == *entry)) {
                let mechanism = mechanism.scram();
                users::set_password(&cluster, &self.name, mechanism, self.iterations, &password).await?;
            }
            print_done(&format!("Created user {}.", self.name));
            Ok(())
        })
    }
}

impl ChangeArgs {
    /// Updates every mechanism that the user has, keeping its iteration count.
    fn run(&self) -> Result<(), Failure> {
        reject_login_password(&self.cluster)?;
        self.cluster.run(async |cluster| {
            let user = existing(&cluster, &self.name).await?;
            let password = self.password.read(&self.name)?;
            users::change_password(&cluster, &user, &password).await?;
            print_done(&format!("Changed the password of user {}.", self.name));
            Ok(())
        })
    }
}

impl DeleteArgs {
    fn run(&self) -> Result<(), Failure> {
        self.cluster.run(async |cluster| {
            let mut to_delete = Vec::new();
            for name in &self.names {
                to_delete.push(existing(&cluster, name).await?);
                let granted: Vec<Acl> =
                    permissions(&cluster, name).await.iter().map(Acl::from).collect();
                if !granted.is_empty() {
                    print_stderr_lines(&format!(
                        "by default, these ACLs are deleted too:\n{}",
                        granted.text()
                    ));
                }
            }
            if !self.consent.is_confirmed() {
                warn_of_super_users(&cluster, &self.names).await;
            }
            if self.consent.confirm(
                &to_delete,
                &self.output,
                "Delete these users, with their allow ACLs and delegation tokens?",
            )? {
                for user in &to_delete {
                    users::remove(&cluster, user).await?;
                    print_done(&format!("Deleted user {}.", user.name));
                    warn_of_kept_acls(&cluster, &user.name).await;
                }
            }
            Ok(())
        })
    }
}

/// Returns the allow ACLs of a user. A cluster without an authorizer lists none.
async fn permissions(cluster: &Cluster, name: &str) -> Vec<AclBinding> {
    let principal = Some(format!("User:{name}").into());
    let filter = AclBindingFilter { principal, permission_type: ALLOW, ..acls::any() };
    acls::find(cluster, &filter).await.unwrap_or_default()
}

/// Only the broker can tell whether another super user remains, because it does not reveal the users in its JAAS configs.
async fn warn_of_super_users(cluster: &Cluster, names: &[String]) {
    let state = acls::authorizer_state(cluster).await;
    let Ok(AuthorizerState::Acls { super_users: Some(super_users), .. }) = state else { return };
    for name in names.iter().filter(|name| super_users.contains(&Principal::user(name))) {
        print_stderr(&format!(
            "{name} is a super user, so the cluster refuses to delete it unless another user in \
             super.users has a password or runs this command"
        ));
    }
}

async fn warn_of_kept_acls(cluster: &Cluster, name: &str) {
    if !permissions(cluster, name).await.is_empty() {
        print_stderr(&format!(
            "the cluster has kept allow ACLs of {name}, which the next user with that name gets; delete \
             them with barnabas acl delete {}",
            shell::option("--principal", &format!("User:{name}"))
        ));
    }
}

async fn existing(cluster: &Cluster, name: &str) -> Result<User, Failure> {
    let found = users::list(cluster, Some(name)).await?.pop();
    found.ok_or_else(|| {
        Failure::new(format!(
            "user {name} does not exist; run barnabas user list to see the existing users"
        ))
    })
}

impl Printable for Vec<User> {
    fn text(&self) -> String {
        let mut rows = vec![heading(&["USER", "MECHANISM", "ITERATIONS"])];
        let credentials =
            self.iter().flat_map(|user| user.credentials.iter().map(move |entry| (user, entry)));
        rows.extend(credentials.map(|(user, entry)| {
            vec![user.name.clone(), entry.mechanism.clone(), entry.iterations.to_string()]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}
