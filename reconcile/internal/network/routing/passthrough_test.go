package routing_test

import (
	"crypto/tls"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestPinnedTLSEndsAtControllerBehindIngress(t *testing.T) {
	m := newMesh(t, "n1")
	address, stop := m.serveController("n1")
	passing, plain := m.nodes[0], m.nodes[1]
	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{
		Module: schema.IngressModule, Node: "n1", Settings: map[string]string{"pass-controller": "true", "https-port": strconv.Itoa(portOf(passing.https))},
	})
	m.deploy(schema.IngressModule, "n2")
	m.await("both ingresses know the controller", func() bool {
		first, _ := passing.client.Table()
		second, _ := plain.client.Table()
		return len(first.Peers) == 3 && len(second.Peers) == 3
	})
	if local, _, err := inventory.ControllerIngressAddresses(t.Context(), m.Pool); err != nil || !slices.Equal(local, []string{passing.https}) {
		t.Errorf("ingresses = %v, %v; want %s", local, err, passing.https)
	}

	direct := must(tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true}))
	fingerprint := pki.Fingerprint(direct.ConnectionState().PeerCertificates[0])
	direct.Close()
	_, token := m.addOperator("ada", "admin")
	connect := func(n *node) *apiclient.Client {
		client := apiclient.New(apiclient.ContextFile{URL: "https://" + n.https, Fingerprint: fingerprint, Token: token})
		t.Cleanup(client.Close)
		return client
	}
	client := connect(passing)
	client.Patience = testenv.Timeout
	link := must(api.SignInLink.Do(t.Context(), client, api.SignInLinkIn{}))
	if link.Operator != "ada" {
		t.Errorf("operator = %q, want ada", link.Operator)
	}
	wantFailure(m, connect(plain), api.NodeList, api.None{}, "unrecognized name")

	v := newVisitor(passing)
	v.transport.TLSClientConfig = pki.ClientConfig(fingerprint)
	v.transport.TLSClientConfig.ServerName = pki.ControllerName
	origin := "https://" + passing.https
	path, form, _ := strings.Cut(link.Path, "?")
	v.want(http.StatusOK, "ada", v.request("GET", origin+link.Path, ""))
	v.want(http.StatusOK, "Sign out", v.request("POST", origin+path, form, "Origin", origin, "Content-Type", "application/x-www-form-urlencoded"))
	if sessions := must(api.SessionList.Do(t.Context(), client, api.None{})).Sessions; len(sessions) != 1 || sessions[0].Address != visitorIP {
		t.Errorf("sessions = %+v, want one from %s", sessions, visitorIP)
	}

	stop() // fails if the open connections delay it
	if _, err := api.NodeList.Do(t.Context(), connect(passing), api.None{}); !errors.Is(err, apiclient.ErrUnreachable) {
		t.Errorf("error without a controller = %v, want %v", err, apiclient.ErrUnreachable)
	}
}
