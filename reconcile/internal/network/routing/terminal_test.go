package routing_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/mesh-control/mesh/reconcile/api"
)

// The dashboard's own tests run programs in the terminal. Here, the API's refusal shows that messages pass both ways.
func TestTerminalSocketThroughIngress(t *testing.T) {
	m := newMesh(t)
	m.serveController("n1")
	m.build("shop", shopHost, "")
	m.deploy("shop", "n2")
	origin := m.expose(api.ServiceDashboard, meshHost).URL
	viewer, _ := m.addOperator("vera", "viewer")
	path, form, _ := strings.Cut(must(api.SignInLink.Do(t.Context(), viewer, api.SignInLinkIn{})).Path, "?")
	v := newVisitor(m.nodes[1], m.routeCA())
	v.want(http.StatusOK, "Sign out", v.request("POST", origin+path, form, "Origin", origin, "Content-Type", "application/x-www-form-urlencoded"))
	dial := func(from string) (*websocket.Conn, *http.Response, error) {
		return websocket.Dial(t.Context(), origin+"/modules/shop/terminal", &websocket.DialOptions{HTTPClient: v.Client, HTTPHeader: http.Header{"Origin": {from}}})
	}

	if _, response, err := dial("https://" + shopHost); response == nil || response.StatusCode != http.StatusForbidden {
		t.Errorf("from a module's origin: error = %v, want status 403", err)
	}
	socket, _, err := dial(origin)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.CloseNow()
	var update struct{ Message string }
	if err = wsjson.Write(t.Context(), socket, struct{}{}); err == nil {
		err = wsjson.Read(t.Context(), socket, &update)
	}
	if want := "vera lacks permission " + api.TunnelExec.Action; err != nil || !strings.Contains(update.Message, want) {
		t.Errorf("message = %q, %v; want %q", update.Message, err, want)
	}
}
