// Package join enrols a machine as a node of a mesh, using an invitation token.
//
// The machine first verifies the controller's certificate against the token's fingerprint, and sends nothing
// beyond the TLS handshake on a mismatch. It then sends its public keys, its address and the token's nonce.
// The response has the declaration signing key and the node's sealed broker credential, which become the
// host's configuration.
//
// Joining is idempotent, so an interrupted join is resumed by running the same command again. Keys are
// generated once, and a machine that is already a node cannot join as a different one.
//
// The token pins the CA, and the machine requires the name controller.mesh. The certificate can be renewed meanwhile,
// and no other server of the mesh is accepted. Nodes get no client certificate: the broker uses an account and the
// registry a token. Package reconcile/internal/model/inventory has the controller's side.
package join

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/lock"
	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

const (
	connectTimeout     = 4 * time.Second
	requestTimeout     = 30 * time.Second
	firstReportTimeout = 30 * time.Second
	pollInterval       = 200 * time.Millisecond
)

// Machine describes the joining machine.
type Machine struct {
	Layout host.Layout
	Config string // path of the configuration file to write
	// Address is the IP address at which other nodes reach this machine. It defaults to the previously
	// configured address, then to the local address of the connection to the controller. One that is not the
	// machine's own becomes PublicAddress.
	Address string
	// PublicAddress is the IP address or host name that NAT maps to the machine, if any.
	PublicAddress string
	// Engine is the container engine's address, or [NoEngine]. It defaults to the previously configured
	// engine, then to the Docker or Podman socket if one exists.
	Engine string
}

// NoEngine is the value of [Machine.Engine] for a node without containers.
const NoEngine = "none"

var engineSockets = []string{"/var/run/docker.sock", "/run/podman/podman.sock"}

func (m Machine) chooseContainerEngineAddress(existing host.Config) string {
	switch {
	case m.Engine == NoEngine:
		return ""
	case m.Engine != "":
		return m.Engine
	case existing.Node != "":
		return existing.Engine
	}
	for _, socket := range engineSockets {
		if _, err := os.Stat(socket); err == nil {
			return "unix://" + socket
		}
	}
	return ""
}

// checkEngineReachable returns an error if the container engine given with --engine does not respond. Without
// this check, the node would join but be unable to run containers.
func (m Machine) checkEngineReachable(ctx context.Context) error {
	if m.Engine == "" || m.Engine == NoEngine {
		return nil
	}
	if err := engine.Answers(ctx, m.Engine); err != nil {
		return errorWithRemedy(
			"start the engine, or pass its socket, as in --engine unix:///run/docker.sock; use --engine "+NoEngine+" for a node without containers",
			"cannot reach a container engine at %s: %v", m.Engine, err)
	}
	return nil
}

// Joined is the result of a successful [Join].
type Joined struct {
	Config  host.Config
	Changed bool      // the configuration was created or modified
	Heard   time.Time // when the controller last received a report from the host; zero if never
	// PublicAddress is the one that the machine has registered, if any.
	PublicAddress string
	// Warnings describes the connections that the machine's own firewall blocks, with remedies. See also [Joined.CheckServerPorts].
	Warnings string

	lock    io.Closer
	client  *apiclient.Client
	request api.NodeJoinIn
	token   api.JoinToken
	server  string // the address of the controller's machine, without a port
}

// Join enrols the machine as the token's node and writes the host's configuration. The caller must close the
// result, which holds a lock against concurrent joins.
func Join(ctx context.Context, token api.JoinToken, m Machine) (*Joined, error) {
	if err := m.checkEngineReachable(ctx); err != nil {
		return nil, err
	}
	via, err := findController(ctx, token)
	if err != nil {
		return nil, err
	}
	lockFile, err := m.acquireJoinLock()
	if err != nil {
		return nil, err
	}
	j := &Joined{lock: lockFile, token: token, server: failover.Host(via.controller), client: apiclient.New(apiclient.ContextFile{
		URL: "https://" + via.controller, Addresses: token.Addresses, Fingerprint: token.Fingerprint,
	})}
	if err := j.registerNodeAndSaveConfig(ctx, token, m, via); err != nil {
		j.Close()
		return nil, err
	}
	j.Warnings = m.checkContainerPath(ctx, j.Config)
	return j, nil
}

func (m Machine) acquireJoinLock() (io.Closer, error) {
	if err := os.MkdirAll(m.Layout.State, 0o700); err != nil {
		return nil, err
	}
	lockFile, err := lock.Exclusive(filepath.Join(m.Layout.State, "join.lock"))
	if errors.Is(err, lock.ErrHeld) {
		return nil, errors.New("another mesh-host join is running on this machine")
	}
	return lockFile, err
}

// Close closes the connection to the controller and releases the join lock.
func (j *Joined) Close() {
	j.client.Close()
	j.lock.Close()
}

func (j *Joined) registerNodeAndSaveConfig(ctx context.Context, token api.JoinToken, m Machine, via route) error {
	existing, err := m.loadExistingConfig(token)
	if err != nil {
		return err
	}
	engineAddress := m.chooseContainerEngineAddress(existing)
	if engineAddress != "" && engine.RefusesLoopback(ctx, engineAddress) {
		return errorWithRemedy(engine.AllowLoopbackRemedy, "Docker would refuse to pull images from the host's proxy on 127.0.0.1")
	}
	identity, err := host.LoadIdentity(m.Layout)
	if err != nil {
		return fmt.Errorf("load this machine's keys: %w", err)
	}
	public := identity.Public(token.Node)
	if j.request, err = m.chooseAddresses(token, via, existing); err != nil {
		return err
	}
	j.request.Node, j.request.Nonce, j.request.Identity, j.request.SealingKey = token.Node, token.Nonce, public.Identity, public.Sealing
	j.PublicAddress = j.request.PublicAddress
	if err := j.request.Sign(identity.Signing); err != nil {
		return err
	}
	response, err := j.sendJoinRequest(ctx)
	if err != nil {
		return err
	}
	if j.Config, err = applyJoinResponse(existing, response, j.request, identity.Sealing); err != nil {
		return err
	}
	j.Config.Engine = engineAddress
	j.Heard, j.Changed = response.Heard, !reflect.DeepEqual(existing, j.Config)
	if !j.Changed {
		return nil
	}
	if err := host.SaveConfig(m.Config, j.Config); err != nil {
		return fmt.Errorf("write host configuration: %w", err)
	}
	return nil
}

func errorWithRemedy(remedy, format string, args ...any) error {
	return &api.Error{Message: fmt.Sprintf(format, args...), Remedy: remedy}
}

// loadExistingConfig returns the host's configuration, if any. It fails if the machine has already joined as
// one node and the token is for another. Switching nodes would lose the existing workloads and sealed
// secrets.
func (m Machine) loadExistingConfig(token api.JoinToken) (host.Config, error) {
	existing, err := host.LoadConfig(m.Config)
	if errors.Is(err, fs.ErrNotExist) {
		return host.Config{}, nil
	}
	if err != nil {
		return existing, fmt.Errorf("read this machine's existing configuration: %w", err)
	}
	if existing.Node != token.Node || existing.Mesh != token.Mesh {
		return existing, errorWithRemedy("run mesh-host stop --services, move "+m.Layout.State+" away, and join again",
			"this machine is already node %s of mesh %s, but the token is for node %s of mesh %s",
			existing.Node, existing.Mesh, token.Node, token.Mesh)
	}
	return existing, nil
}

// findController returns the route to a controller that presents the token's certificate. It sends nothing but TLS handshakes.
// Local addresses come first, so a machine in the controller's network does not become remote.
func findController(ctx context.Context, token api.JoinToken) (route, error) {
	u, err := url.Parse(token.URL)
	if err != nil {
		return route{}, api.ErrToken
	}
	addresses := failover.Addresses(u.Host, token.Addresses)
	found, err := failover.Connect(ctx, &failover.Cursor{}, addresses, func(ctx context.Context, address string) (controllerConn, error) {
		conn, err := verifyController(ctx, token, address)
		return controllerConn{conn, address}, err
	})
	if _, unreachable := errors.AsType[dialError](err); unreachable {
		return route{}, explainUnreachable(token, u.Host, err)
	}
	if err != nil {
		return route{}, err
	}
	defer found.Close()
	return route{found.address, failover.Host(found.LocalAddr().String())}, nil
}

// dialError is a failure to open a TCP connection.
type dialError struct{ error }

type controllerConn struct {
	net.Conn
	address string
}

func verifyController(ctx context.Context, token api.JoinToken, address string) (net.Conn, error) {
	config := pki.ClientConfig(token.Fingerprint)
	config.ServerName = pki.ControllerName
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, dialError{err}
	}
	if err = tls.Client(conn, config).HandshakeContext(ctx); err == nil {
		return conn, nil
	}
	conn.Close()
	if errors.Is(err, pki.ErrPin) {
		return nil, errorWithRemedy("another server may be using that address; if the mesh has a new CA, run mesh node invite "+token.Node,
			"%s is not the controller that issued the token; no data was sent: %v", address, err)
	}
	return nil, fmt.Errorf("TLS handshake with the controller at %s failed; no data was sent: %w", address, err)
}

func (j *Joined) sendJoinRequest(ctx context.Context) (api.NodeJoinOut, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	response, err := api.NodeJoin.Do(ctx, j.client, j.request)
	if refused := (*api.Error)(nil); err != nil && !errors.As(err, &refused) {
		return response, errorWithRemedy("run the same command again to resume", "no response from the controller to the join request: %v", err)
	}
	return response, err
}

// applyJoinResponse returns config updated with the result of joining: the mesh and node names, the node's
// address, the broker credential, the public key that verifies declarations, and the epoch. Other settings
// are preserved.
func applyJoinResponse(config host.Config, response api.NodeJoinOut, in api.NodeJoinIn, sealingKey []byte) (host.Config, error) {
	if len(response.DeclarationKey) != ed25519.PublicKeySize {
		return config, errors.New("the controller's response has no valid declaration signing key")
	}
	account, err := pki.OpenAccount(sealingKey, response.Mesh, in.Node, response.Broker)
	if err != nil {
		return config, err
	}
	config.Broker = &schema.Credential{}
	if err := json.Unmarshal(account, config.Broker); err != nil {
		return config, fmt.Errorf("parse the broker credential in the join response: %w", err)
	}
	config.Mesh, config.Node, config.Address = response.Mesh, in.Node, in.Address
	config.DeclarationKey, config.Epoch = response.DeclarationKey, response.Epoch
	return config, nil
}

// WaitForFirstReport waits until the controller has received a report from the host since the join.
func (j *Joined) WaitForFirstReport(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, firstReportTimeout)
	defer cancel()
	for {
		response, err := j.sendJoinRequest(ctx)
		if err == nil && response.Heard.After(j.Heard) {
			j.Heard = response.Heard
			return nil
		}
		if !backoff.Sleep(ctx, pollInterval) {
			return errorWithRemedy("check that this machine can reach the broker, then run the same command again",
				"the host is running, but the controller has received no report from it through broker %s", j.brokerAddress())
		}
	}
}

// brokerAddress returns the broker's host:port, without credentials.
func (j *Joined) brokerAddress() string {
	u, err := url.Parse(j.Config.Broker.URL)
	if err != nil {
		return "unknown"
	}
	return u.Host
}
