package dashboard_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/observe/dashboard/screen"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// terminalMesh has a real host and container engine on node n1. Its module "tools" has the BusyBox container "shell",
// and the container "guest", in which a script takes the place of a VM.
type terminalMesh struct {
	*reconciletest.Mesh
	server  *httptest.Server
	runHost func(args ...string)
}

const terminalPath = "/modules/tools/terminal"

// fakeVM has a console that repeats each line.
const fakeVM = `#!/bin/sh
if [ "$1" = ` + vm.CommandConsole + ` ]; then printf 'guest login: '; exec cat; fi
exec sleep 3600
`

func newTerminalMesh(t *testing.T) *terminalMesh {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ca, err := pki.NewCA("lab")
	check(err)
	certificate, key, err := ca.Issue("controller", []string{pki.ControllerName})
	check(err)
	store, m := registrytest.Start(t, "127.0.0.1:0"), &terminalMesh{server: httptest.NewUnstartedServer(nil)}
	m.Mesh = reconciletest.New(t, func(c *reconcile.Config) {
		c.Certificate, c.Key, c.Address = certificate, key, m.server.Listener.Addr().String()
		c.BrokerAddress = c.Broker.URL[strings.LastIndex(c.Broker.URL, "@")+1 : len(c.Broker.URL)-1]
		c.RegistryKey, c.StreamRecheckInterval = store.Key, 200*time.Millisecond
	})
	m.Uses(inventory.Registry{URL: "https://" + store.Addresses[1], CA: store.CA, Fingerprint: store.Fingerprint})
	m.server.Config.Handler = m.Handler()
	m.server.TLS, err = pki.ServerConfig(certificate, key)
	check(err)
	m.server.StartTLS()
	t.Cleanup(m.server.Close)
	newLink(m.Mesh, "owner", admin) // one administrator must remain

	program, root := testenv.Program(t, "../../../../cmd/mesh-host"), t.TempDir()
	m.runHost = func(args ...string) {
		if out, err := exec.Command(program, append(args, "--root", root)...).CombinedOutput(); err != nil {
			t.Fatalf("mesh-host %s: %v\n%s", args[0], err, out)
		}
	}
	engine := testenv.Engine(t)
	t.Cleanup(func() { m.runHost("stop", "--services", "--images") })
	// The default port of the registry proxy may be in use by another host on this machine.
	config := host.Config{Mesh: m.Config.Mesh, Node: "n1", DeclarationKey: m.Config.DeclarationKey.Public().(ed25519.PublicKey), ProxyPort: testenv.FreePort(t)}
	testenv.ShareLoopback(t, engine, config.ProxyPort)
	check(host.SaveConfig(host.NewLayout(root).ConfigFile(), config))
	m.runHost("join", strings.Fields(reconciletest.Do(m.Mesh, api.NodeInvite, api.NodeInviteIn{Node: "n1"}).Command)[1], "--engine", engine)

	image := pushBusyBox(t, store.Client(t))
	m.Hold(reconciletest.Result(reconciletest.Manifest("tools", "1", func(manifest *schema.Manifest) {
		reconciletest.Current(manifest)
		shell := schema.Resource{ID: "shell", Type: schema.TypeContainer, Image: image, Networks: []string{"none"}, StopTimeout: 1}
		guest := shell
		guest.ID, guest.Entrypoint = "guest", []string{vm.Program, vm.CommandRun}
		manifest.Resources = []schema.Resource{shell, guest}
	})))
	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: "tools", Node: "n1"})
	reconciletest.Until(t, "the plan for n1 is pushed", func() bool {
		plan := reconciletest.Do(m.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: []string{"n1"}}).Nodes[0]
		_, err := api.DeliveryPush.Do(t.Context(), m.Mesh, api.PushIn{Plans: map[string]string{"n1": plan.Hash}})
		return err == nil && len(plan.Blocked) == 0 // the host reports its engine after it has joined
	})
	var shown api.ModuleDetail
	testenv.Eventually(t, testenv.Timeout, "the containers run", func() bool {
		shown = reconciletest.Do(m.Mesh, api.ModuleShow, api.ModuleRef{Module: "tools"})
		return len(shown.Replicas.Nodes) == 1 && shown.Replicas.Nodes[0].State == api.ReplicaReady
	}, func() string { return fmt.Sprintf("%+v", shown) })
	return m
}

func pushBusyBox(t *testing.T, client *registry.Client) (reference string) {
	busybox, err := archive.OnDisk("bin/busybox", "/bin/busybox")
	if err != nil {
		t.Fatalf("%v; scripts/deps installs it", err)
	}
	script := archive.Text(vm.Program[1:], fakeVM)
	script.Kind = archive.Executable
	entries := []archive.Entry{busybox, script, archive.Text("unique", t.TempDir())} // parallel tests remove their images
	for _, name := range []string{"sh", "sleep", "stty", "top", "vi"} {
		entries = append(entries, archive.Entry{Name: "bin/" + name, Kind: archive.Link, Target: "busybox"})
	}
	var layer bytes.Buffer
	file, layout := filepath.Join(t.TempDir(), "layer.tar"), t.TempDir()
	if err = archive.Pack(&layer, entries); err == nil {
		err = os.WriteFile(file, layer.Bytes(), 0o600)
	}
	if err == nil {
		_, err = client.BundleImage(t.Context(), layout, registry.BundleImage{
			Layer: file, Digest: schema.Digest(layer.Bytes()), Size: int64(layer.Len()), Platform: "linux/amd64", Entrypoint: []string{"/bin/sleep", "3600"},
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	repository := registry.ImageRepository("tools", "shell")
	image, err := client.PushImageLayout(t.Context(), repository, layout)
	if err != nil {
		t.Fatal(err)
	}
	return schema.RegistryName + "/" + repository + "@" + image.Digest
}

// terminalSocket is a terminal as terminal.js sees it.
type terminalSocket struct {
	t     *testing.T
	conn  *websocket.Conn
	rows  []string
	state string // and its message
}

// dialTerminal opens the socket from a page at https://mesh.example.
func (m *terminalMesh) dialTerminal(t *testing.T, c *client, origin string) (*websocket.Conn, *http.Response, error) {
	header := http.Header{"Origin": {origin}}
	for _, cookie := range c.cookies {
		header.Add("Cookie", cookie.Name+"="+cookie.Value)
	}
	config := pki.ClientConfig(pki.ChainFingerprint(m.Config.Certificate))
	config.ServerName = pki.ControllerName
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, m.Config.Address)
	}}
	return websocket.Dial(t.Context(), "wss://mesh.example"+terminalPath, &websocket.DialOptions{HTTPHeader: header, HTTPClient: &http.Client{
		Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}})
}

func (m *terminalMesh) openTerminal(t *testing.T, c *client, resource string, console bool, command string) *terminalSocket {
	t.Helper()
	conn, _, err := m.dialTerminal(t, c, "https://mesh.example")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.CloseNow() })
	conn.SetReadLimit(-1)
	s := &terminalSocket{t: t, conn: conn}
	return s.send(map[string]any{"node": "n1", "resource": resource, "console": console, "command": command, "rows": 24, "columns": 80})
}

func (s *terminalSocket) send(message map[string]any) *terminalSocket {
	s.t.Helper()
	if err := wsjson.Write(s.t.Context(), s.conn, message); err != nil {
		s.t.Fatal(err)
	}
	return s
}

func (s *terminalSocket) enter(line string) *terminalSocket {
	return s.send(map[string]any{"text": line + "\n"})
}

// await reads until the screen or the state contains text.
func (s *terminalSocket) await(text string) *terminalSocket {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Timeout)
	defer cancel()
	for !strings.Contains(s.state+"\n"+strings.Join(s.rows, "\n"), text) {
		var update struct {
			State, Message string
			Frame          *screen.Frame
		}
		if err := wsjson.Read(ctx, s.conn, &update); err != nil {
			s.t.Fatalf("wait for %q: %v; the state is %q, and the screen:\n%s", text, err, s.state, strings.Join(s.rows, "\n"))
		}
		if update.Frame == nil {
			s.state = update.State + ": " + update.Message
			continue
		}
		s.rows = append(s.rows, make([]string, update.Frame.Rows)...)[:update.Frame.Rows]
		for y, line := range update.Frame.Lines {
			s.rows[y] = ""
			for _, span := range line {
				s.rows[y] += span.Text
			}
		}
	}
	return s
}

// awaitEnd also checks that the controller closes the socket.
func (s *terminalSocket) awaitEnd(state string) {
	s.t.Helper()
	s.await(state)
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Timeout)
	defer cancel()
	if _, message, err := s.conn.Read(ctx); websocket.CloseStatus(err) != websocket.StatusNormalClosure {
		s.t.Errorf("after the state %q: message = %q, error = %v; want a closed socket", s.state, message, err)
	}
}
