package routing_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/catalogue/notice"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/internal/test/testidp"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const (
	meshHost  = "mesh.example.test"
	visitorIP = "127.0.0.77"
)

// assignWithPort assigns a stand-in for one of Mesh's own modules.
func (m *mesh) assignWithPort(module, node, setting string, port int) {
	m.Hold(reconciletest.Result(reconciletest.Manifest(module, "1", func(manifest *schema.Manifest) {
		manifest.Settings = map[string]schema.Setting{setting: {Type: "integer"}}
	})))
	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: module, Node: node, Settings: map[string]string{setting: strconv.Itoa(port)}})
}

// serveController runs a further controller as mesh-controller does, as that of a node. stop waits until it has ended.
func (m *mesh) serveController(node string) (address string, stop func()) {
	config := m.Config
	config.Address = testenv.FreeAddress(m.T)
	config.Listen = []string{config.Address}
	var err error
	if config.Certificate, config.Key, err = must(pki.NewCA("mesh")).Issue("controller", []string{"controller.mesh"}); err != nil {
		m.T.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(m.T.Context()))
	controller, served := must(reconcile.New(ctx, config, slog.New(slog.DiscardHandler))), make(chan error)
	go func() { served <- controller.Serve(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-served; err != nil {
			m.T.Errorf("stop the controller on %s: %v", node, err)
		}
		controller.Close()
	})
	m.T.Cleanup(stop)
	m.await("the controller is ready", controller.Host.Ready)
	m.assignWithPort("controller", node, "port", portOf(config.Address))
	return config.Address, stop
}

// expose does what mesh route expose does.
func (m *mesh) expose(service, host string) api.Exposure {
	m.T.Helper()
	exposure := reconciletest.Do(m.Mesh, api.RouteExpose, api.RouteExposeIn{Service: service, Host: host})
	m.await("the ingresses serve "+service, func() bool {
		exposure = reconciletest.Do(m.Mesh, api.RouteExposure, api.ServiceRef{Service: service})
		return exposure.Waiting == ""
	})
	return exposure
}

func wantFailure[In, Out any](m *mesh, caller api.Caller, call api.Call[In, Out], in In, text string) {
	m.T.Helper()
	if _, err := call.Do(m.T.Context(), caller, in); err == nil || !strings.Contains(err.Error(), text) {
		m.T.Errorf("%s %+v: error = %v, want %q", call.Path(), in, err, text)
	}
}

// visitor is a browser at visitorIP, for which the names in example.test resolve to one ingress.
type visitor struct {
	*http.Client
	t         testing.TB
	transport *http.Transport
}

func newVisitor(n *node, roots ...*x509.Certificate) visitor {
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	for _, root := range roots {
		config.RootCAs.AddCert(root)
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(visitorIP)}}
	transport := &http.Transport{
		TLSClientConfig: config, ForceAttemptHTTP2: true,
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasSuffix(address, ".example.test:80") {
				address = n.http
			} else if strings.Contains(address, ".example.test:") {
				address = n.https
			}
			return dialer.DialContext(ctx, network, address)
		},
	}
	n.t.Cleanup(transport.CloseIdleConnections)
	return visitor{&http.Client{Transport: transport, Jar: must(cookiejar.New(nil)), Timeout: testenv.Timeout}, n.t, transport}
}

func (v visitor) request(method, address, body string, headers ...string) *http.Request {
	r := must(http.NewRequestWithContext(v.t.Context(), method, address, strings.NewReader(body)))
	r.Header.Set("X-Real-Ip", "192.0.2.1") // neither may be believed
	r.Header.Set("X-Forwarded-For", "192.0.2.1")
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	return r
}

// want follows redirects, and checks the last response's status and that its body contains text.
func (v visitor) want(status int, text string, r *http.Request) {
	v.t.Helper()
	response, err := v.Do(r)
	if err != nil {
		v.t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != status || !strings.Contains(string(body), text) {
		v.t.Errorf("%s %s = %s %.300q, %v; want %d with %q", r.Method, r.URL, response.Status, body, err, status, text)
	}
}

type operator struct {
	*mesh
	name string
}

func (o operator) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	out, err := o.Host.Invoke(ctx, extension.Caller{Name: o.name}, strings.TrimPrefix(path, "/api/mesh/"), body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

func (m *mesh) addOperator(name, role string) (o operator, token string) {
	return operator{m, name}, reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: name, Grants: []api.Grant{{Role: role}}}).Token
}

func TestLongDashboardThroughIngressWithACME(t *testing.T) {
	m := newMesh(t)
	p, idp := startPebble(t, m.nodes, startLoopbackDNS(t)), testidp.New(t)
	reconciletest.Do(m.Mesh, api.CertificateACME, p.settings)
	m.deploy(schema.IngressModule, "n1", "n2", "n3")
	_, stopFirst := m.serveController("n1")
	exposure := m.expose(api.ServiceDashboard, meshHost)
	origin := fmt.Sprintf("https://%s:%d", meshHost, portOf(m.nodes[0].https))
	if exposure.URL != origin || len(exposure.Warnings) > 0 || p.orders.Load() != 1 {
		t.Fatalf("exposure = %+v after %d orders, want %s after one", exposure, p.orders.Load(), origin)
	}
	m.prune() // must keep the certificate
	for _, n := range m.nodes {
		v := newVisitor(n, p.root)
		v.want(http.StatusOK, "Sign in", v.request("GET", origin, ""))
	}

	t.Log("a link signs in, but only from the dashboard's own origin")
	admin, _ := m.addOperator("root", "admin")
	link := must(api.SignInLink.Do(t.Context(), admin, api.SignInLinkIn{}))
	v := newVisitor(m.nodes[1], p.root, idp.Certificate())
	v.want(http.StatusOK, "root", v.request("GET", link.PublicURL+link.Path, ""))
	path, form, _ := strings.Cut(link.Path, "?")
	post := func(path, from string) *http.Request {
		return v.request("POST", origin+path, form, "Origin", from, "Content-Type", "application/x-www-form-urlencoded")
	}
	v.want(http.StatusForbidden, "another site", post(path, "https://"+shopHost))
	v.want(http.StatusOK, "Sign out", post(path, origin))

	t.Log("a page is updated through its event stream")
	response := must(v.Do(v.request("GET", origin+"/nodes", "", "Accept", "text/event-stream")))
	defer response.Body.Close()
	events := bufio.NewScanner(response.Body)
	awaitEvent := func(text string) {
		t.Helper()
		for events.Scan() {
			if strings.Contains(events.Text(), text) {
				return
			}
		}
		t.Fatalf("the stream ended (%v), want %q", events.Err(), text)
	}
	awaitEvent("n3")
	reconciletest.Do(m.Mesh, api.NodeAdd, m.Machine("newcomer").Keys)
	awaitEvent("newcomer")

	t.Log("another controller takes over")
	m.serveController("n2")
	m.expose(api.ServiceDashboard, meshHost)
	stopFirst()
	for range 5 {
		v.want(http.StatusOK, "Sign out", v.request("GET", origin, ""))
	}
	v.want(http.StatusOK, "Sign in", post("/signout", origin))

	t.Log("the OIDC provider redirects to the ingress")
	reconciletest.Do(m.Mesh, api.OIDCSet, api.OIDCSetIn{
		Issuer: idp.URL, ClientID: testidp.ClientID, CA: idp.CA, ClientSecret: testidp.ClientSecret,
	})
	reconciletest.Do(m.Mesh, api.GroupGrant, api.GroupMapping{Group: "staff", Role: "viewer"})
	idp.User = testidp.Claims{"sub": "1", "email": "alice@example.test", "groups": []string{"staff"}}
	v.want(http.StatusOK, "newcomer", v.request("GET", origin+"/signin/oidc?next="+url.QueryEscape("/nodes"), ""))

	if got := reconciletest.Do(m.Mesh, api.SessionList, api.None{}).Sessions; len(got) != 1 || got[0].Address != visitorIP {
		t.Errorf("sessions = %+v, want one from %s", got, visitorIP)
	}
	var audited []string
	for _, record := range reconciletest.Do(m.Mesh, api.AuditList, api.AuditListIn{Resource: "address/" + visitorIP}).Records {
		audited = append(audited, record.Method)
	}
	if want := []string{"sessions/oidc", "sessions/signout", "sessions/link"}; !slices.Equal(audited, want) {
		t.Errorf("audit records from %s = %q, want %q", visitorIP, audited, want)
	}

	m.expose(api.ServiceDashboard, "admin.example.test")
	if got := reconciletest.Do(m.Mesh, api.SessionList, api.None{}).Sessions; len(got) > 0 {
		t.Errorf("sessions = %+v, want none whose cookie goes to the freed name", got)
	}
}

func TestOnlyExposedServicesAreServed(t *testing.T) {
	m := newMesh(t)
	address, stopController := m.serveController("n1")
	dashboard := api.RouteExposeIn{Service: api.ServiceDashboard, Host: meshHost}
	wantFailure(m, m, api.RouteExpose, dashboard, "no node runs the ingress")
	m.build("shop", shopHost, "")
	m.deploy("shop", "n2") // the controller's node has no ingress
	wantFailure(m, m, api.RouteExpose, api.RouteExposeIn{Service: api.ServiceDashboard, Host: shopHost}, "belongs to shop")
	wantFailure(m, m, api.RouteExpose, api.RouteExposeIn{Service: api.ServiceHooks, Host: meshHost}, "has a catalogue")
	_, token := m.addOperator("ci", "admin")
	reconciletest.Do(m.Mesh, api.SignInSetURL, api.SignInURLIn{URL: "https://" + meshHost + ":8443"}) // a former proxy's
	origin := m.expose(api.ServiceDashboard, meshHost).URL
	want := fmt.Sprintf("https://%s:%d", meshHost, portOf(m.nodes[1].https))
	if got := reconciletest.Do(m.Mesh, api.SignInShow, api.None{}).PublicURL; got != want || origin != want {
		t.Errorf("URL = %s, public URL = %s; want %s", origin, got, want)
	}
	root := m.routeCA()
	v := newVisitor(m.nodes[1], root)
	call := func(path string) *http.Request {
		return v.request("POST", origin+path, "{}", "Authorization", "Bearer "+token)
	}
	get := func(path string) *http.Request {
		return v.request("GET", origin+path, "", "Authorization", "Bearer "+token)
	}

	t.Log("the dashboard opens nothing else, and is not served without TLS")
	v.want(http.StatusOK, "Sign in", get("/"))
	for _, path := range []string{"/api/mesh/nodes/list", "/%61pi/mesh/nodes/list", "//api/mesh/nodes/list", "/x/../api/mesh/nodes/list", "/hooks"} {
		v.want(http.StatusNotFound, "", call(path))
	}
	for _, path := range []string{"/metrics", api.FleetMetricsPath, "/api/openapi.json", "/readyz"} {
		v.want(http.StatusNotFound, "", get(path))
	}
	plain := must(v.transport.RoundTrip(v.request("GET", "http://"+meshHost+"/signin", "")))
	if plain.Body.Close(); plain.Header.Get("Location") != "https://"+meshHost+"/signin" {
		t.Errorf("response without TLS = %s, want a redirect to HTTPS", plain.Status)
	}

	t.Log("only an ingress can open a tunnel")
	direct := &http.Transport{TLSClientConfig: &tls.Config{ServerName: control.PeerName, InsecureSkipVerify: true}, ForceAttemptHTTP2: true}
	if response, err := direct.RoundTrip(v.request("POST", "https://"+address+control.TunnelPath+"?host="+meshHost, "")); err == nil {
		response.Body.Close()
		t.Errorf("tunnel without a client certificate = %s, want a failed handshake", response.Status)
	}

	t.Log("no module gets the name, even a shared one")
	reconciletest.Do(m.Mesh, api.RouteShare, api.SharedHost{Host: meshHost, Modules: []string{"blog"}})
	m.build("blog", meshHost, "/blog")
	wantFailure(m, m, api.AssignmentAdd, api.AssignIn{Module: "blog", Node: "n2"}, "belongs to the control plane")
	wantFailure(m, m, api.DomainAdd, api.Domain{Module: "shop", Host: meshHost}, "belongs to the control plane")

	t.Log("webhooks reach the catalogue")
	mux := http.NewServeMux()
	catalogue := httptest.NewServer(mux)
	defer catalogue.Close()
	m.assignWithPort("catalogue", "n1", "metrics-port", portOf(catalogue.Listener.Addr().String()))
	if got := fmt.Sprint(m.expose(api.ServiceHooks, meshHost).Warnings); !strings.Contains(got, "upgrade it with mesh deploy catalogue") {
		t.Errorf("warnings with a released catalogue = %s, want advice to upgrade it", got)
	}
	stalled, resume := make(chan struct{}), make(chan struct{})
	mux.HandleFunc("POST /hooks", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Gitlab-Token") == "stall" {
			stalled <- struct{}{}
			<-resume
		}
		fmt.Fprint(w, r.URL, " ", r.Header.Get("X-Gitlab-Token"), " ", must(io.Copy(io.Discard, r.Body)))
	})
	if got := m.doctor("ingress.exposed"); got.Message != "" {
		t.Errorf("finding = %+v, want none", got)
	}
	m.Source("shop", "1")
	hook := reconciletest.Do(m.Mesh, api.RepositoryHook, api.RepositoryHookIn{URL: reconciletest.Repository, Secret: notice.NewSecret()})
	v.want(http.StatusOK, "/hooks secret 3000000", v.request("POST", hook.Addresses[0], strings.Repeat("x", 3e6), "X-Gitlab-Token", "secret"))

	t.Log("stalled webhooks neither queue others nor hold up the dashboard")
	var sending sync.WaitGroup
	for i := range 64 {
		body := "x"
		if i == 0 {
			body = strings.Repeat("x", 20<<20) // more than the sockets' buffers hold
		}
		sending.Go(func() {
			sender := newVisitor(m.nodes[1], root)
			sender.want(http.StatusOK, "stall", sender.request("POST", hook.Addresses[0], body, "X-Gitlab-Token", "stall"))
		})
		<-stalled
	}
	v.want(http.StatusServiceUnavailable, "Too many", v.request("POST", hook.Addresses[0], "x"))
	v.want(http.StatusOK, "Sign in", get("/"))
	close(resume)
	sending.Wait()

	t.Log("the API and the metrics open and close separately")
	m.expose(api.ServiceMetrics, meshHost)
	v.want(http.StatusOK, "process_virtual_memory_bytes", get("/metrics"))
	v.want(http.StatusUnauthorized, "", v.request("GET", origin+"/metrics", "")) // although metrics-auth is off
	v.want(http.StatusNotFound, "", call(api.NodeList.Path()))
	m.expose(api.ServiceAPI, meshHost)
	reconciletest.Do(m.Mesh, api.RouteUnexpose, api.ServiceRef{Service: api.ServiceMetrics})
	m.expose(api.ServiceAPI, meshHost)
	v.want(http.StatusNotFound, "", get("/metrics"))
	v.want(http.StatusOK, `"n3"`, call(api.NodeList.Path()))
	v.want(http.StatusUnauthorized, "", v.request("POST", origin+api.NodeList.Path(), "{}"))

	t.Log("an upgraded connection passes, and does not delay the controller's shutdown")
	exec := string(must(json.Marshal(api.TunnelExecIn{Module: "shop", Command: []string{"sh"}})))
	conn, refusal, err := stream.Dial(v.transport, v.request("POST", origin+api.TunnelExec.Path(), exec, "Authorization", "Bearer "+token))
	if refusal != nil {
		err = errors.Join(errors.New(string(must(io.ReadAll(refusal.Body)))), refusal.Body.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go stopController()
	if _, err := stream.Open(t.Context(), conn, func(string) {}); !strings.Contains(fmt.Sprint(err), "shutting down") {
		t.Errorf("stream error = %v, want the controller's shutdown", err)
	}
	conn.Close()
	stopController()
	v.want(http.StatusServiceUnavailable, "", get("/"))
	if got := m.doctor("ingress.exposed").Message; !strings.Contains(got, "ingress on n2 failed: it reached no controller") {
		t.Errorf("finding = %q, want the failed request", got)
	}
	v.want(http.StatusOK, "hello", v.request("GET", "https://"+shopHost, ""))

	reconciletest.Do(m.Mesh, api.RouteUnexpose, api.ServiceRef{Service: api.ServiceDashboard})
	if got := reconciletest.Do(m.Mesh, api.SignInShow, api.None{}).PublicURL; got != "" {
		t.Errorf("public URL = %q after the dashboard's route was removed, want none", got)
	}
	reconciletest.Do(m.Mesh, api.RolePut, api.Role{Name: "routes", Actions: []string{"mesh:routes:*"}})
	limited, _ := m.addOperator("bob", "routes")
	wantFailure(m, limited, api.RouteExpose, dashboard, "not an administrator")
	wantFailure(m, limited, api.RouteUnexpose, api.ServiceRef{Service: api.ServiceAPI}, "not an administrator")
}
