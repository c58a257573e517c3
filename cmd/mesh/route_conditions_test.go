package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func newMeshWithSignIn(t *testing.T) *mesh {
	m := newMeshWithShop(t)
	m.Hold(builtResult("login", "1", func(m *schema.Manifest) {
		m.Resources[0].Routes = []schema.Route{{Host: "login.example.test", Path: "/oauth2", Port: 4180}}
	}))
	return m
}

func TestRouteConditionsAreCheckedBeforeAnythingIsStored(t *testing.T) {
	m := newMeshWithSignIn(t)
	for args, want := range map[string]string{
		"--from 192.0.2.0/24,10.0.0.0/33":                 `--from, entry 2: "10.0.0.0/33" is not an address`,
		"--from=":                                         "has 0 entries",
		"--auth-header X-Email":                           "need --auth",
		"--auth https://login.example.test":               "takes a module",
		"--from 192.0.2.7 --auth typo":                    "auth module: there is no module typo",
		"--from 192.0.2.7 --auth shop":                    "name another module",
		"--from 192.0.2.7 --auth login":                   "login has no route with a port for /",
		"--auth login/oauth2 --auth-host shop.test":       "login has no route with a port for shop.test/oauth2",
		"--auth login/oauth2/../x":                        "auth path:",
		"--auth login/oauth2 --auth-header X-Email,Host":  `auth headers, entry 2: "Host"`,
		"--auth login/oauth2 --from 192.0.2.7 --user a:b": "without a colon",
	} {
		m.runWithInput(t.Context(), "a long password", nil, strings.Fields("route protect shop "+args)...).wantStderr(want)
	}
	const valid = `{"target": "blog", "from": ["192.0.2.7"]}`
	m.applyDocument(`{"schema": 1, "allowed-addresses": [`+valid+`, {"target": "shop", "path": "/admin", "from": ["::1", "10.0.0.1/8"]}]}`).
		wantExit(exitUsage).wantStderr("allowed-addresses shop /admin", "from, entry 2", "10.0.0.0/8")
	m.applyDocument(`{"schema": 1, "allowed-addresses": [`+valid+`], "forward-auth": [{"target": "shop", "auth": {"module": "typo"}}]}`).
		wantStderr("forward-auth shop", "there is no module typo")
	m.applyDocument(`{"schema": 1, "allowed-addresses": [{"target": "typo", "from": ["::1"]}]}`).wantExit(exitBlocked).wantStderr("typo cannot be set")
	if listed := m.run("route", "ls").wantExit(0); listed.countLines(" for ") > 0 {
		t.Errorf("a refused change was stored:\n%s", listed.stdout)
	}
}

func TestRouteConditionsAreSetExportedAndRemoved(t *testing.T) {
	m := newMeshWithSignIn(t)
	m.run("route", "protect", "shop", "--path", "/admin/", "--from", "192.0.2.0/24, 2001:db8::/32\n198.51.100.7",
		"--auth", "login/oauth2/auth?group=staff", "--auth-header", "X-Email").
		wantExit(0).wantStdout("set the allowed addresses and the sign-in for /admin of shop").wantStderr("login has no deployed route")
	m.mustRun("route protect shop --previews --from 192.0.2.7")
	lines := []string{
		"the allowed addresses for /admin of shop are 192.0.2.0/24, 2001:db8::/32, 198.51.100.7",
		"the sign-in for /admin of shop is login/oauth2/auth?group=staff, which sets X-Email", "for the previews of https://",
	}
	exported := m.wantRoundTrip(`"allowed-addresses"`, `"forward-auth"`, `"2001:db8::/32"`, `"headers": ["X-Email"]`)
	if strings.Contains(exported, "invalid") {
		t.Errorf("the export has a guard:\n%s", exported)
	}

	m.runWithInput(t.Context(), "a long password", nil, "route", "protect", "shop", "--path", "/admin").wantExit(0)
	m.run("route", "unprotect", "shop", "--path", "/admin").wantExit(0).wantStdout("removed the password")
	m.run("route", "ls").wantStdout(lines...)
	m.run("route", "unprotect", "shop", "--from").wantExit(exitFailed).wantStderr("no list of allowed addresses was set")
	m.run("route", "unprotect", "shop", "--path", "/admin", "--from", "--auth").wantExit(0)
	m.mustRun("route unprotect shop --previews --from")

	m.applyDocument(exported).wantExit(exitDone).wantStdout("3 added")
	m.run("route", "ls").wantStdout(lines...)
	m.applyDocument(strings.Replace(exported, "198.51.100.7", "198.51.100.8", 1)).wantExit(exitDone).wantStdout("1 changed")
	m.applyDocument(`{"schema": 1, "allowed-addresses": [], "forward-auth": []}`, "--prune").wantExit(exitDone).wantStdout("3 removed")
}

func TestSignInNeedsThePermissionForBothModules(t *testing.T) {
	m := newMeshWithSignIn(t)
	one := &mesh{m.Mesh, m.addOperator("one", "--role", "admin", "--on", "module/shop")}
	both := &mesh{m.Mesh, m.addOperator("both", "--role", "admin", "--on", "module/shop", "--on", "module/login")}
	one.run("route", "protect", "shop", "--from", "192.0.2.7").wantExit(0)
	one.run("route", "protect", "shop", "--auth", "login/oauth2").wantStderr("mesh:routes:protect", "login")
	both.run("route", "protect", "blog", "--auth", "login/oauth2").wantStderr("mesh:routes:protect", "blog")
	both.run("route", "protect", "shop", "--auth", "login/oauth2").wantExit(0)
}
