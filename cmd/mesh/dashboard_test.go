package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/inspect"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/internal/test/testidp"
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
	reconciletest.Until(t, "the browser starts", func() bool { // a parallel test's fork can hold the new script open
		return !strings.Contains(runWithBrowser(browser, "dashboard").wantExit(0).stderr, "cannot open")
	})
	reconciletest.Until(t, "the browser receives the link", func() bool {
		opened, _ := os.ReadFile(browser + ".url")
		return string(opened) == link
	})
}

// startLocalDashboard runs mesh dashboard --local until the test ends, and returns its link.
func (o *operator) startLocalDashboard() *url.URL {
	o.t.Helper()
	ctx, interrupt := context.WithTimeout(context.Background(), testenv.Timeout)
	stdout, writer := io.Pipe()
	done := make(chan result, 1)
	go func() {
		defer writer.Close()
		done <- o.runWithStdout(ctx, writer, "dashboard", "--local", "--print")
	}()
	o.t.Cleanup(func() {
		interrupt()
		(<-done).wantExit(0).wantStderr("Ctrl-C")
	})
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	link, err := url.Parse(strings.TrimSpace(line))
	if err != nil || link.Scheme != "http" || link.Hostname() != "127.0.0.1" {
		o.t.Fatalf("link = %q, want one on 127.0.0.1", line)
	}
	return link
}

// newBrowser returns a function that requests a page as a browser does, with cookies and redirects. It returns
// the last path, the status and the body. A request with a form is a POST.
func newBrowser(t *testing.T, transport http.RoundTripper) func(address string, form url.Values) string {
	jar, _ := cookiejar.New(nil)
	client := &http.Client{Transport: transport, Jar: jar, Timeout: testenv.Timeout}
	return func(address string, form url.Values) string {
		t.Helper()
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, strings.NewReader(form.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		if form != nil {
			request.Method = http.MethodPost
			request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			request.Header.Set("Origin", request.URL.Scheme+"://"+request.URL.Host)
		}
		response, err := client.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%s %d %s", response.Request.URL.Path, response.StatusCode, body)
	}
}

func wantPage(t *testing.T, got, wantPrefix string) {
	t.Helper()
	if !strings.HasPrefix(got, wantPrefix) {
		t.Errorf("page = %.2000s, want it to start with %q", got, wantPrefix)
	}
}

func TestDashboardLocalProxiesWithoutTheToken(t *testing.T) {
	t.Parallel()
	o := newLinkOperator(t)
	link := o.startLocalDashboard()
	wantPage(t, newBrowser(t, nil)(link.String(), nil), "/signin/link 200 "+link.Host+link.RequestURI()+` ""`)
	o.run("dashboard", "--local", "--port", link.Port()).wantExit(exitFailed).wantStderr("another --port")
}

func TestSignInCommandsRejectBadFlags(t *testing.T) {
	t.Parallel()
	o := scriptedController(t)
	for command, want := range map[string]string{
		"dashboard --valid 25h": "1s to 24h", "dashboard --valid 0s": "1s to 24h", "dashboard --port 80": "requires --local",
		"dashboard --local --port 70000": "65535", "dashboard url https://mesh.test --remove": "either", "dashboard open": "unknown command",
		"session revoke": "either", "oidc set https://id.test": "--client-id",
	} {
		o.run(strings.Fields(command)...).wantExit(exitUsage).wantStderr(want)
	}
}

func TestSignInByLinkAndOIDCThroughTheDashboard(t *testing.T) {
	t.Parallel()
	m, idp := newMesh(t), testidp.New(t)
	m.run("dashboard", "url", "https://mesh.test/").wantExit(0).wantStdout("https://mesh.test\n")
	link := decodeOutput[inspect.DashboardLink](m.run("dashboard", "--valid", "1h", "-o", "json").wantExit(0))
	if !strings.HasPrefix(link.URL, "https://mesh.test/signin/link?token=") || link.Operator != "anna" {
		t.Errorf("link = %+v, want one for anna at the public URL", link)
	}

	local, visitLocal := m.startLocalDashboard(), newBrowser(t, nil)
	origin := "http://" + local.Host
	wantPage(t, visitLocal(local.String(), nil), "/signin/link 200")
	wantPage(t, visitLocal(origin+local.Path, local.Query()), "/new 200")
	wantPage(t, visitLocal(origin+api.NodeList.Path(), url.Values{}), api.NodeList.Path()+" 401")
	m.run("session", "ls").wantExit(0).wantStdout("anna", "link")
	m.run("session", "revoke", "--operator", "anna").wantExit(0).wantStdout("ended 1 session")
	wantPage(t, visitLocal(origin+"/nodes", nil), "/signin 200")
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

	m.run("dashboard", "url", "--remove").wantExit(0).wantStdout(m.file.URL)
	m.run("oidc", "grant", "staff", "viewer").wantExit(0)
	// The controller and the provider, both on loopback, have different CAs.
	visit := newBrowser(t, &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true})
	idp.User = testidp.Claims{"sub": "1", "email": "alice@example.com", "groups": []string{"guests"}}
	wantPage(t, visit(m.file.URL+"/signin/oidc", nil), "/signin/callback 403")
	idp.User["groups"] = []string{"staff"}
	wantPage(t, visit(m.file.URL+"/signin/oidc?next=/nodes", nil), "/nodes 200")
	m.run("audit", "ls").wantExit(0).wantStdout("oidc:alice@example.com", "sessions/oidc")
	m.run("audit", "verify").wantExit(0)
	m.run("oidc", "revoke", "staff", "viewer").wantExit(0)
	wantPage(t, visit(m.file.URL+"/nodes", nil), "/signin 200")

	m.run("oidc", "revoke", "shop team", "deployer", "--on", "module/shop").wantExit(0)
	m.run("oidc", "rm", "-y").wantExit(0)
	m.run("oidc", "show").wantExit(0).wantStdout("no OIDC provider", "no group has a role")
}
