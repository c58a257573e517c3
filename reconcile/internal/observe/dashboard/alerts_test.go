package dashboard_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// newChat returns the URL of a server that accepts messages below /hooks, and what it has received.
func newChat(t *testing.T) (string, *testenv.Buffer) {
	received := &testenv.Buffer{}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /hooks/", func(_ http.ResponseWriter, r *http.Request) { io.Copy(received, r.Body) })
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL, received
}

func TestAlertsPageManagesEachKindOfDestination(t *testing.T) {
	t.Parallel()
	const secret = "hunter2-s3cret"
	m := reconciletest.Seeded(t, 1, 1)
	session := signIn(m, "root", admin)
	server, _ := newChat(t)
	for kind, test := range map[string]struct {
		fields []string
		listed string
	}{
		"chat": {[]string{"url", server + "/hooks/" + secret}, ">slack<"},
		"ntfy": {[]string{"url", server + "/" + secret, "credential", secret, "types", "node.*,release.*"}, "node.*, release.*"},
		"mail": {
			[]string{"url", strings.Replace(server, "http", "smtp", 1), "credential", secret, "from", "m@example.org", "to", "a@example.org b@example.org"},
			"a@example.org, b@example.org via smtp",
		},
		"forge": {[]string{"url", server + "/acme/shop", "format", "gitea", "credential", secret}, "commit statuses"},
	} {
		t.Run(kind, func(t *testing.T) {
			root := &client{t, session.handler, session.cookies}
			plan := root.fill("/alerts/add?kind="+kind, test.fields...).wantNoText(secret)
			root.submitWith(plan, "edit", "").wantNoText(secret)
			root.confirm(plan).wantText("Send test").wantNoText(secret)
			list := root.get("/alerts").wantText(test.listed).wantNoText(secret)
			root.confirm(root.get(list.linkWith("/remove"))).wantText("Nobody is alerted")
		})
	}
	session.submit(session.fill("/alerts/add?kind=events", "url", server)).wantText("whsec_")
	session.fill("/alerts/add?kind=events", "url", strings.Replace(server, "//", "//a:"+secret+"@", 1)).wantInvalid("url").wantNoText(secret)
	session.fill("/alerts/add", "url", secret).wantInvalid("url").wantNoText(secret)
	session.fill("/alerts/add", "url", server, "name", markup).wantText("invalid webhook name").wantNoText(markup)
	signIn(m, "viewer", api.Grant{Role: "viewer"}).get("/alerts").wantStatus(http.StatusForbidden)
}

func TestAlertsPageReportsTheReceiversResponse(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	root := signIn(m, "root", admin)
	server, received := newChat(t)
	root.confirm(root.confirm(root.fill("/alerts/add", "url", server+"/hooks/a", "name", "team"))).wantText("team accepted the test message")
	if got := received.String(); !strings.Contains(got, "root") {
		t.Errorf("message = %q, want a test by root", got)
	}
	root.submit(root.confirm(root.fill("/alerts/add", "url", server+"/wrong"))).wantStatus(http.StatusConflict).wantText("404 Not Found")

	execSQL(m, `INSERT INTO mesh.webhook_deliveries (webhook, event, subject, body, dead) VALUES ('team', '1', '', '{}', true)`)
	root.confirm(root.get(root.get("/alerts").wantText("1 expired").linkWith("/retry"))).wantText("1 pending")
}
