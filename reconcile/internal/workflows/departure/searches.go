package departure

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/shellword"
	"github.com/mesh-control/mesh/reconcile/api"
)

// search finds one sort of leftover.
type search struct {
	kind string
	// inCatalogue marks a search of tables that exist only once a catalogue has started.
	inCatalogue bool
	find        func(finder, context.Context) ([]match, error) // sorts its result
	describe    func(match) (message, fix string)
}

type match struct {
	Name    string
	Details []string
}

var searches = []search{
	{
		kind:     "invitation",
		find:     finder.invitations,
		describe: func(match) (string, string) { return "invited this node; the removal ends the invitation", "" },
	},
	{
		kind: "operator",
		find: finder.issuedCredentials,
		describe: func(m match) (string, string) {
			return "issued its token or password link", "mesh operator token " + m.Name + " --out FILE, or mesh operator rm " + m.Name
		},
	},
	{
		kind:     "role",
		find:     finder.operatorGrants,
		describe: describeGrant("operator", "mesh operator revoke"),
	},
	{
		kind:     "role",
		find:     finder.groupGrants,
		describe: describeGrant("group", "mesh oidc revoke"),
	},
	{
		kind: "webhook",
		find: finder.webhooks,
		describe: func(m match) (string, string) {
			return "added it, for " + strings.Join(m.Details, " at "), "mesh webhook rm " + m.Name
		},
	},
	{
		kind: "variable",
		find: finder.ownVariables,
		describe: func(m match) (string, string) {
			names := strings.Join(m.Details, " ")
			return "set " + names, "mesh config set " + configArguments(m.Name) + " NAME, or mesh config unset " + configArguments(m.Name) + " " + names
		},
	},
	{
		kind: "variable",
		find: finder.knownVariables,
		describe: func(m match) (string, string) {
			return "may know " + strings.Join(m.Details, " "), "mesh config set " + configArguments(m.Name) + " NAME --deploy  # with a new value for each"
		},
	},
	{
		kind: "secret",
		find: finder.moduleSecrets,
		describe: func(m match) (string, string) {
			return "gave it a secret or entered its containers, last on " + m.Details[0],
				"mesh secret ls " + m.Name + ", then mesh secret rotate or mesh secret give for each"
		},
	},
	{
		kind: "secret",
		find: finder.buildSecrets,
		describe: func(m match) (string, string) {
			return "set this build secret", "mesh repo secret set URL " + shellword.Quote(m.Name)
		},
	},
	{
		kind: "repository", inCatalogue: true,
		find:     finder.repositorySecrets,
		describe: describeRepositorySecret,
	},
	{
		kind: "registry",
		find: finder.registryLogins,
		describe: func(m match) (string, string) {
			return "stored the login of " + m.Details[0], "mesh registry login " + m.Name + " --user USER, or mesh registry logout " + m.Name
		},
	},
	{
		kind:     "route",
		find:     finder.routePasswords,
		describe: describeRoutePassword,
	},
	{
		kind: "database",
		find: finder.databaseLogins,
		describe: func(m match) (string, string) {
			return "read its login, last on " + m.Details[0], "mesh secret rotate " + m.Name + " " + m.Details[1] + " && mesh deploy " + m.Name + " --keep-build"
		},
	},
	{
		kind: "backup",
		find: finder.recoveryKey,
		describe: func(match) (string, string) {
			return "created the recovery key, which opens every backup", "mesh backup key --replace"
		},
	},
	{
		kind: "backup",
		find: finder.backupTarget,
		describe: func(match) (string, string) {
			return "chose it, and had its credentials and the recovery key", "mesh backup key --replace  # with a new target"
		},
	},
}

func describeGrant(holder, revoke string) func(match) (string, string) {
	return func(m match) (string, string) {
		grant := api.Grant{Role: m.Details[0], Scope: m.Details[1]}
		fix := revoke + " " + shellword.Quote(m.Name) + " " + grant.Role
		if grant.Scope != "" {
			fix += " --on " + shellword.Quote(grant.Scope)
		}
		return "granted " + grant.String() + " to this " + holder, fix
	}
}

func describeRepositorySecret(m match) (message, fix string) {
	url := shellword.Quote(m.Name)
	switch purpose, kind := m.Details[0], m.Details[1]; {
	case purpose == pki.RepositoryHook:
		return "set the secret of its incoming webhook", "mesh repo hook " + url + " --rotate"
	case kind == api.CredentialSSHKey:
		return "set its SSH key", "mesh repo credential " + url + " --ssh-key FILE --known-hosts FILE"
	}
	return "set its token", "mesh repo credential " + url + " --token-file FILE"
}

func describeRoutePassword(m match) (message, fix string) {
	fix = "mesh route protect " + shellword.Quote(m.Name) + " --user " + shellword.Quote(m.Details[1])
	if host := m.Details[2]; host != "" {
		fix += " --host " + shellword.Quote(host)
	}
	if path := m.Details[3]; path != "" {
		fix += " --path " + shellword.Quote(path)
	}
	if previews := m.Details[4]; previews == "true" {
		fix += " --previews"
	}
	return "may know its password, and last set one on " + m.Details[0], fix + " --password-file FILE"
}

// configArguments returns the arguments of mesh config for a config's owner, which is MODULE or "MODULE previews".
func configArguments(owner string) string { return strings.Replace(owner, " ", " --", 1) }
