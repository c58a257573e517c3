package main

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// joinableMesh is a mesh whose controller, broker and registry listen on an address that other machines can
// reach.
type joinableMesh struct {
	*mesh
	store       *registrytest.Registry
	brokerRelay *testenv.Relay // the broker's address for other machines
	program     string         // path of the mesh-host binary
	// onJoinResponse, if set, runs instead of sending the response to a join request.
	onJoinResponse atomic.Pointer[func()]
}

func newJoinableMesh(t testing.TB, host string) *joinableMesh {
	t.Helper()
	j := &joinableMesh{store: registrytest.Start(t, net.JoinHostPort(host, "0")), program: testenv.Program(t, "../mesh-host")}
	endpoint := newControllerEndpoint(t, host)
	m := reconciletest.New(t, func(c *reconcile.Config) {
		c.Certificate, c.Key, c.Address = endpoint.certificate, endpoint.key, endpoint.listener.Addr().String()
		j.brokerRelay = testenv.StartRelay(t, net.JoinHostPort(host, "0"),
			c.Broker.URL[strings.LastIndex(c.Broker.URL, "@")+1:len(c.Broker.URL)-1])
		c.BrokerAddress = j.brokerRelay.Address
		c.RegistryKey = j.store.Key
		c.StreamRecheckInterval = 200 * time.Millisecond
	})
	m.Uses(reconcile.Registry{URL: "https://" + j.store.Addresses[1], CA: j.store.CA, Fingerprint: j.store.Fingerprint})
	j.mesh = &mesh{m, endpoint.serve(j.dropJoinResponses(m.Handler()))}
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", j.file.Token) })
	return j
}

// assignSiteModule publishes a module with a one-file archive and a generated secret, and assigns it to node.
func (j *joinableMesh) assignSiteModule(node, text string) {
	j.t.Helper()
	var packed bytes.Buffer
	err := archive.Pack(&packed, []archive.Entry{archive.Text("index.html", text)})
	if err != nil {
		j.t.Fatal(err)
	}
	digest := schema.Digest(packed.Bytes())
	err = j.store.Client(j.t).PushBlob(j.t.Context(), "modules/site", digest, int64(packed.Len()), func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(packed.Bytes())), nil
	})
	if err != nil {
		j.t.Fatal(err)
	}
	j.Hold(builtResult("site", text, func(m *schema.Manifest) {
		m.Artifacts = map[string]schema.Built{"files": {Kind: schema.KindArchive, Digest: digest,
			Size: int64(packed.Len()), MediaType: schema.MediaTypeTar}}
		m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/etc/mesh/site/key"}}
		m.Resources = []schema.Resource{{
			ID: "files", Type: schema.TypeArchive, Path: "/srv/site", Digest: digest,
			Source: "https://" + schema.RegistryName + "/v2/modules/site/blobs/" + digest,
		}}
	}))
	j.run("assign", "site", "--node", node).wantExit(exitDone)
}

// inviteShellCommand returns the shell command that mesh node invite prints.
func (j *joinableMesh) inviteShellCommand(args ...string) string {
	j.t.Helper()
	line := j.run(append([]string{"node", "invite"}, args...)...).wantExit(exitDone).stdout
	if strings.Count(line, "\n") != 1 {
		j.t.Fatalf("invite output = %q, want one line", line)
	}
	return strings.TrimSpace(line)
}

// newJoinArgs creates a join token and returns the arguments for "mesh-host join" with that token.
func (j *joinableMesh) newJoinArgs(args ...string) []string {
	j.t.Helper()
	return []string{"join", strings.Fields(j.inviteShellCommand(args...))[1]}
}

// hostMachine runs the real mesh-host with a temporary root directory.
type hostMachine struct {
	j             *joinableMesh
	root          string
	commandPrefix []string // arguments to prepend to a command to run it in the machine's network namespace

	engine string // container engine to join with; empty for none
}

func (j *joinableMesh) newHostMachine(commandPrefix ...string) *hostMachine {
	n := &hostMachine{j: j, root: j.t.TempDir(), commandPrefix: commandPrefix}
	j.t.Cleanup(func() { n.run("stop") })
	return n
}

func (n *hostMachine) command(args ...string) *exec.Cmd {
	words := append(append(append([]string{}, n.commandPrefix...), n.j.program), args...)
	words = append(words, "--root", n.root)
	if args[0] == "join" {
		words = append(words, "--engine", cmp.Or(n.engine, "none"))
	}
	return exec.Command(words[0], words[1:]...)
}

func (n *hostMachine) run(args ...string) result {
	n.j.t.Helper()
	return n.runCommand("mesh-host "+args[0], n.command(args...))
}

// runShellLine runs line in a shell that has mesh-host on its PATH.
func (n *hostMachine) runShellLine(line string) result {
	n.j.t.Helper()
	words := append(slices.Clone(n.commandPrefix), "sh", "-c", line+` --root "$0" --engine none`, n.root)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(n.j.program)+":"+os.Getenv("PATH"))
	return n.runCommand(line, cmd)
}

func (n *hostMachine) runCommand(name string, cmd *exec.Cmd) result {
	n.j.t.Helper()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil && cmd.ProcessState == nil {
		n.j.t.Fatal(err)
	}
	return result{t: n.j.t, command: name, code: cmd.ProcessState.ExitCode(), stdout: stdout.String(), stderr: stderr.String()}
}

// killAfterLines starts a command and kills it after that many lines of output. It reports whether the
// command finished first.
func (n *hostMachine) killAfterLines(lines int, args ...string) (done bool) {
	n.j.t.Helper()
	cmd := n.command(args...)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		n.j.t.Fatal(err)
	}
	scanner := bufio.NewScanner(out)
	for range lines {
		if !scanner.Scan() {
			done = true
			break
		}
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	return done
}

func (n *hostMachine) readFile(name string) string {
	n.j.t.Helper()
	text, err := os.ReadFile(filepath.Join(n.root, name))
	if err != nil {
		n.j.t.Error(err)
	}
	return string(text)
}

// remoteNetwork creates a network namespace for a second machine. It returns this machine's address, the
// second machine's, and the command prefix that enters the namespace. Without root it falls back to loopback.
func remoteNetwork(t testing.TB) (host, remote string, commandPrefix []string) {
	t.Helper()
	if !testenv.HasPrivileges() {
		t.Log("no network namespace: the machine that joins shares this one's network")
		return "127.0.0.1", "127.0.0.1", nil
	}
	n := testenv.StartNeighbour(t)
	return n.LocalAddress, n.RemoteAddress, n.CommandPrefix()
}
