package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/testidp"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// newLinkOperator returns an operator whose controller issues one fixed link, and whose pages echo the request.
func newLinkOperator(t *testing.T) *operator {
	return newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == api.SignInLink.Path() {
			fmt.Fprint(w, `{"operator":"anna","path":"/signin/link?token=T","expires":"2030-01-01T00:00:00Z"}`)
			return
		}
		fmt.Fprintf(w, "%s%s %q", r.Host, r.URL.RequestURI(), r.Header.Get("Authorization"))
	}))
}

func TestDashboardOpensTheLinkInTheBrowser(t *testing.T) {
	t.Parallel()
	o := newLinkOperator(t)
	link := o.file.URL + "/signin/link?token=T"
	runWithBrowser := func(browser string, args ...string) result {
		var stdout, stderr strings.Builder
		env := map[string]string{"MESH_CONTEXT": o.context, "BROWSER": browser}
		code := run(t.Context(), args, strings.NewReader(""), &stdout, &stderr, func(name string) string { return env[name] })
		return result{t: t, command: "mesh " + strings.Join(args, " "), code: code, stdout: stdout.String(), stderr: stderr.String()}
	}
	browser := filepath.Join(t.TempDir(), "browser")
	runWithBrowser(browser, "dashboard").wantExit(0).wantStdout(link).wantStderr("cannot open a browser", "--local")
	if r := runWithBrowser(browser, "dashboard", "--print").wantExit(0); r.stdout != link+"\n" || strings.Contains(r.stderr, "cannot open") {
		t.Errorf("--print wrote %q and %q, want only the link on stdout and no browser", r.stdout, r.stderr)
	}
	if err := os.WriteFile(browser, []byte("#!/bin/sh\nprintf %s \"$1\" >\"$0.url\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	reconciletest.Until(t, "the browser receives the link", func() bool {
		opened, _ := os.ReadFile(browser + ".url")
		if string(opened) != link {
			runWithBrowser(browser, "dashboard").wantExit(0) // repeated, because a parallel test's fork can keep the script busy
		}
		return string(opened) == link
	})
}

func TestDashboardLocalProxiesWithoutTheToken(t *testing.T) {
	t.Parallel()
	o := newLinkOperator(t)
	ctx, interrupt := context.WithTimeout(t.Context(), 2*time.Minute)
	defer interrupt()
	stdout, writer := io.Pipe()
	done := make(chan result, 1)
	go func() {
		defer writer.Close()
		done <- o.runWithStdout(ctx, writer, "dashboard", "--local", "--print")
	}()
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	link := strings.TrimSpace(line)
	if !strings.HasPrefix(link, "http://127.0.0.1:") {
		interrupt()
		t.Fatalf("link = %q, want one on 127.0.0.1\n%s", link, (<-done).stderr)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, link, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); string(body) != strings.TrimPrefix(link, "http://")+` ""` {
		t.Errorf("the controller received %s (%v), want the link's host and path, and no token", body, err)
	}
	o.run("dashboard", "--local", "--port", request.URL.Port()).wantExit(exitFailed).wantStderr("another --port")
	interrupt()
	(<-done).wantExit(0).wantStderr("Ctrl-C")
}

func TestSignInCommandsRejectBadFlagsAndOldControllers(t *testing.T) {
	t.Parallel()
	o := newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprintf(w, `{"code":"NOT_FOUND","message":"unknown method %s"}`, strings.TrimPrefix(r.URL.Path, "/api/mesh/"))
	}))
	for command, want := range map[string]string{
		"dashboard --valid 25h": "1s to 24h", "dashboard --valid 0s": "1s to 24h", "dashboard --port 80": "requires --local",
		"dashboard --local --port 70000": "65535", "dashboard url https://mesh.test --remove": "either", "dashboard open": "unknown command",
		"session revoke": "either", "oidc set https://id.test": "--client-id",
	} {
		o.run(strings.Fields(command)...).wantExit(exitUsage).wantStderr(want)
	}
	for _, command := range []string{"dashboard", "dashboard url", "session ls", "oidc show", "oidc grant staff viewer"} {
		o.run(strings.Fields(command)...).wantExit(exitFailed).wantStderr("too old", "upgrade the mesh")
	}
}

func TestSignInCommandsConfigureTheController(t *testing.T) {
	t.Parallel()
	m, idp := newMesh(t), testidp.New(t)
	m.run("dashboard", "url", "https://mesh.test/").wantExit(0).wantStdout("https://mesh.test\n")
	link := decodeOutput[dashboardLink](m.run("dashboard", "--valid", "1h", "-o", "json").wantExit(0))
	if !strings.HasPrefix(link.URL, "https://mesh.test/signin/link?token=") || link.Operator != "anna" {
		t.Errorf("link = %+v, want one for anna at the public URL", link)
	}
	m.run("session", "ls").wantExit(0).wantStdout("no open sessions")
	m.run("session", "revoke", "--operator", "nobody").wantExit(exitFailed).wantStderr("operator nobody not found")

	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, []byte(idp.CA), 0o600); err != nil {
		t.Fatal(err)
	}
	set := m.runWithInput(t.Context(), testidp.ClientSecret+"\n", nil, "oidc", "set", idp.URL, "--client-id", testidp.ClientID, "--ca-file", ca)
	set.wantExit(0).wantStdout("https://mesh.test/signin/callback", "1 added certificate")
	m.run("oidc", "grant", "shop team", "deployer", "--on", "module/shop").wantExit(0)
	shown, asJSON := m.run("oidc", "show").wantExit(0), m.run("oidc", "show", "-o", "json").wantExit(0).wantStdout(idp.URL, "shop team")
	if !shown.hasLine("shop team", "deployer", "module/shop") {
		t.Errorf("mesh oidc show lacks the mapping:\n%s", shown.stdout)
	}
	var stored string
	m.Transact(func(tx pgx.Tx) error {
		return tx.QueryRow(t.Context(), `
SELECT encode(k.value, 'escape') || s::text FROM mesh.kept_secrets k, mesh.signin_settings s WHERE k.name = 'signin/oidc-client-secret'`).Scan(&stored)
	})
	if all := set.stdout + set.stderr + shown.stdout + asJSON.stdout + stored; strings.Contains(all, testidp.ClientSecret) {
		t.Errorf("the client secret is printed, or stored as plain text:\n%s", all)
	}
	m.run("oidc", "revoke", "shop team", "deployer", "--on", "module/shop").wantExit(0)
	m.run("oidc", "rm", "-y").wantExit(0)
	m.run("oidc", "show").wantExit(0).wantStdout("no OIDC provider", "no group has a role")
	m.run("dashboard", "url", "--remove").wantExit(0).wantStdout(m.file.URL)
}
