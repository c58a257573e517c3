package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/cmd/mesh/internal/remote"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/internal/network/dnscheck"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// ingressStartTimeout allows a new ingress to receive its routing table.
const ingressStartTimeout = 20 * time.Second

// setupResult is the JSON output of mesh setup.
type setupResult struct {
	Context   string `json:"context"`
	File      string `json:"file"`
	URL       string `json:"url"`
	Reachable bool   `json:"reachable"` // without SSH
	Domain    string `json:"domain"`
	ACME      string `json:"acme,omitempty"`
	Backups   string `json:"backups,omitempty"`
}

func (s *ServerSetup) setUpMesh(ctx context.Context) error {
	store := contexts.UserStore()
	s.Name = cmp.Or(s.Name, store.NameOf(s.Server.Operator.Fingerprint), s.domain, s.nameAfterHost())
	if !s.Server.Started { // otherwise Save checks it, after the installer has restored a missing operator.json
		if err := store.CheckAvailable(s.Name, apiclient.ContextFile{}); err != nil {
			return err
		}
	}
	if err := s.installMesh(ctx); err != nil {
		return err
	}
	file, err := s.connectOrRepair(ctx, store)
	if err != nil {
		return err
	}
	defer func() { s.Client.Close() }() // SaveOwnContext replaces it
	result := setupResult{Context: s.Name, File: store.Path(s.Name)}
	if err := s.openIngress(ctx, store, file, &result); err != nil {
		return err
	}
	if err := s.setUpDomain(ctx, &result); err != nil {
		return err
	}
	if result.Backups, err = s.offerBackups(ctx, store, file.Fingerprint); err != nil {
		return err
	}
	return s.PrintResult(result, func() {
		s.printContext("the mesh is ready", result.File)
		fmt.Fprintln(s.Stdout, "next: run mesh launch in your project's directory")
	})
}

// nameAfterHost returns the name of a context whose mesh has no domain.
func (s *ServerSetup) nameAfterHost() string {
	return cmp.Or(strings.Trim(strings.ReplaceAll(s.Server.Host.Address, ":", "-"), "-"), "mesh")
}

func (s *ServerSetup) printContext(outcome, file string) {
	fmt.Fprintf(s.Stdout, "\n%s; its context %s is stored in %s\n", outcome, s.Name, file)
	if s.ContextFile("") != file {
		fmt.Fprintf(s.Stdout, "other commands still use %s; to switch: export MESH_CONTEXT=%s\n", s.ContextFile(""), s.Name)
	}
}

func (s *ServerSetup) installMesh(ctx context.Context) error {
	machine, address, public := s.Server, s.address, s.publicAddress
	if !machine.Installed {
		address, public = cmp.Or(address, machine.FirstNode.Address, machine.RouteAddress), cmp.Or(public, machine.NATAddress(ctx))
		if address == "" {
			return cli.UsageError("%s has no default route for IPv4: pass its address with --address", machine.Host.Destination)
		}
	}
	if !machine.Started { // later, some of the listeners are the mesh's own
		conflicts := append(machine.InstallerConflicts(address), ingressConflicts(machine.State, s.ingressSettings(nil))...)
		if err := s.refuseConflicts("the server is not ready for a mesh; nothing was changed", conflicts); err != nil {
			return err
		}
	} else if err := machine.InstallDependencies(ctx); err != nil {
		return err
	}
	switch {
	case machine.Installed && machine.HasInstaller:
		s.announce("checking the installation in %s, which keeps its release; --upgrade changes that", s.dir)
		if s.complete {
			fmt.Fprintln(s.Stderr, "note: on an installed mesh, --complete takes effect only with --upgrade")
		}
	case machine.Installed:
		return fmt.Errorf("%s has a mesh, but not the program mesh-genesis: run mesh setup %[1]s --upgrade first", machine.Host.Destination)
	case machine.Started && machine.HasInstaller && s.releaseLocation == "" && !s.complete:
		s.announce("resuming the installation in %s", s.dir)
	default:
		if err := s.installPrograms(ctx, server.FirstMachine); err != nil {
			return err
		}
		s.announce("installing the mesh in %s", s.dir)
	}
	if err := machine.Genesis(ctx, "install", s.addressFlags(address, public)...); err != nil {
		return err
	}
	return machine.Inspect(ctx)
}

var errNoAccess = errors.New("neither the stored context nor the server's operator.json has a valid token")

func (s *ServerSetup) connectOrRepair(ctx context.Context, store contexts.Store) (apiclient.ContextFile, error) {
	file, err := s.connectThroughSSH(ctx, store)
	if !errors.Is(err, errNoAccess) {
		return file, err
	}
	s.announce("%v", err)
	if err := s.Confirm(ctx, "get a new one with mesh-genesis repair?"); err != nil {
		return file, err
	}
	if err := s.Server.Genesis(ctx, "repair"); err != nil {
		return file, err
	}
	if err := s.Server.Inspect(ctx); err != nil {
		return file, err
	}
	return s.connectThroughSSH(ctx, store)
}

// connectThroughSSH sets s.client, and returns a context without a URL. It prefers the workstation's own token to the server's.
func (s *ServerSetup) connectThroughSSH(ctx context.Context, store contexts.Store) (apiclient.ContextFile, error) {
	host, operator := s.Server.Host, s.Server.Operator
	file := apiclient.ContextFile{Mesh: operator.Mesh, Fingerprint: operator.Fingerprint,
		Ingress: true, SSH: host.Destination, Rehearsal: s.Server.Rehearsal}
	if controller, err := url.Parse(operator.URL); err == nil {
		file.ControllerPort, _ = strconv.Atoi(controller.Port())
	}
	if file.ControllerPort == 0 {
		return file, errNoAccess
	}
	tunnel := &remote.Forwarder{Port: file.ControllerPort, Connect: func(context.Context) (*remote.Host, error) { return host, nil }}
	address, err := tunnel.Address(ctx)
	if err != nil {
		return file, err
	}
	tokens := []string{operator.Token}
	if stored, err := apiclient.ReadContext(store.Path(s.Name)); err == nil && stored.Fingerprint == file.Fingerprint {
		tokens = []string{stored.Token, operator.Token}
	}
	for _, file.Token = range tokens {
		s.Client = cli.NewAPIClient(apiclient.ContextFile{URL: "https://" + address, Fingerprint: file.Fingerprint, Token: file.Token})
		_, err := api.NodeList.Do(ctx, s.Client, api.None{})
		if err == nil {
			s.Client.Patience = cli.ReconnectTimeout
			return file, nil
		}
		s.Client.Close()
		if !api.HasCode(err, api.CodeUnauthenticated) {
			return file, &cli.ExitError{Code: cli.ExitUnreachable, Message: "call the controller through SSH: " + err.Error(), Hints: []string{
				"the server's sshd must allow local forwarding: see AllowTcpForwarding and PermitOpen",
			}}
		}
	}
	return file, errNoAccess
}

// openIngress stores the context, and makes the ingress lead to the controller. The context comes first, so that the user can
// examine an ingress that fails.
func (s *ServerSetup) openIngress(ctx context.Context, store contexts.Store, file apiclient.ContextFile, result *setupResult) error {
	node, present, err := s.readFirstIngress(ctx)
	if err != nil {
		return err
	}
	settings := s.ingressSettings(present)
	httpPort, port := cmp.Or(settings["http-port"], "80"), compose.PublicIngressPort(settings)
	behindProxy := port != cmp.Or(settings["https-port"], "443")
	s.pointAtIngress(&file, node, port)
	if err := s.SaveOwnContext(ctx, store, &file); err != nil {
		return err
	}
	result.URL = file.URL
	if err := s.ensureIngress(ctx, node, present, settings); err != nil {
		return err
	}
	advice := fmt.Sprintf("Open them at your provider, and on the server, as with: ufw allow %s,%s/tcp", httpPort, port)
	if behindProxy {
		advice = "Have your web server forward them, as in " + proxyRecipe
	} else if err := s.offerToOpenPorts(ctx, httpPort, port); err != nil {
		return err
	}
	direct := cli.NewAPIClient(file).WithProxy(s.Getenv)
	defer direct.Close()
	direct.Patience = ingressStartTimeout
	_, err = api.SystemVersion.Do(ctx, direct, api.None{})
	if result.Reachable = err == nil; !result.Reachable {
		fmt.Fprintf(s.Stderr, "warning: %v\nCommands will use SSH, but visitors need the ports too. %s\n", err, advice)
	}
	return nil
}

// readFirstIngress returns the first node, and the settings of its ingress. Those are nil if it has none.
func (s *ServerSetup) readFirstIngress(ctx context.Context) (node api.Node, settings map[string]string, _ error) {
	shown, err := api.NodeShow.Do(ctx, s.Client, api.NodeRef{Node: s.Server.FirstNode.Name})
	if err != nil {
		return node, nil, err
	}
	list, err := api.AssignmentList.Do(ctx, s.Client, api.None{})
	if err != nil {
		return node, nil, err
	}
	for _, a := range list.Assignments {
		if a.Module == schema.IngressModule && a.Node == shown.Node.Name {
			settings = map[string]string{}
			maps.Copy(settings, a.Settings)
		}
	}
	return shown.Node, settings, nil
}

// serverAddress returns the name or address at which this workstation reaches the first node.
func (s *ServerSetup) serverAddress(node api.Node) string {
	return cmp.Or(s.Server.Host.Address, node.PublicAddress, node.Address)
}

func (s *ServerSetup) pointAtIngress(file *apiclient.ContextFile, node api.Node, port string) {
	file.URL = "https://" + net.JoinHostPort(s.serverAddress(node), port)
	if _, err := netip.ParseAddr(s.Server.Host.Address); err != nil && s.Server.Host.Address != "" { // the name may later lead to a CDN
		file.IngressAddress = net.JoinHostPort(cmp.Or(node.PublicAddress, node.Address), port)
	}
}

// offerToOpenPorts does not take -y as consent, because the server may be private on purpose.
func (s *ServerSetup) offerToOpenPorts(ctx context.Context, ports ...string) error {
	closed, err := s.Server.PortsClosedByUFW(ctx, ports...)
	if err != nil {
		return err
	}
	if len(closed) == 0 {
		return nil
	}
	fmt.Fprintf(s.Stderr, "the server's ufw has no rule for %s/tcp, which visitors and Let's Encrypt need\n", strings.Join(closed, ","))
	answer, err := s.ask(ctx, "allow connections from any address? [y/N]")
	if err != nil {
		return err
	}
	if !cli.IsYes(answer) {
		return nil
	}
	return s.Server.AllowInUFW(ctx, closed)
}

// ensureIngress deploys the ingress with the wanted settings, unless the node already runs it so. It asks before it replaces one that serves.
func (s *ServerSetup) ensureIngress(ctx context.Context, node api.Node, present, wanted map[string]string) error {
	if err := s.refuseConflicts("the ingress cannot start", ingressConflicts(s.Server.State, wanted)); err != nil {
		return err
	}
	if i := slices.IndexFunc(node.Modules, func(m api.NodeModule) bool { return m.Module == schema.IngressModule && m.Running != "" }); i >= 0 {
		if maps.Equal(present, wanted) {
			if state := node.Modules[i].State; state != "running" {
				fmt.Fprintf(s.Stderr, "note: the ingress is %s; see mesh why ingress\n", state)
			}
			return nil
		}
		question := "let the ingress lead to the controller?"
		if wanted["https-port"] != present["https-port"] {
			question = "move the ingress to the ports " + wanted["http-port"] + " and " + wanted["https-port"] + ", and " + question
		}
		if err := s.Confirm(ctx, question+" This also deploys its last build and its pending settings."); err != nil {
			return err
		}
	}
	s.announce("starting the ingress")
	return s.deployOwnModule(ctx, api.LastBuild, api.AssignIn{Module: schema.IngressModule, Node: node.Name, Settings: wanted})
}

// setUpDomain sets the default domain, checks its DNS record and offers certificates.
func (s *ServerSetup) setUpDomain(ctx context.Context, result *setupResult) error {
	s.announce("checking DNS and certificates")
	domains, err := api.DomainList.Do(ctx, s.Client, api.None{})
	if err != nil {
		return err
	}
	if s.domain != "" && s.domain != domains.Default {
		if domains, err = api.DomainDefault.Do(ctx, s.Client, api.DomainDefaultIn{Domain: s.domain}); err != nil {
			return err
		}
	}
	if result.Domain = domains.Default; result.Domain == "localhost" {
		fmt.Fprintln(s.Stderr, "applications get no public host names until you repeat this command with --domain")
	} else {
		// A new name each time, because resolvers cache the absence of a record.
		name := fmt.Sprintf("check-%d.%s", time.Now().Unix(), result.Domain)
		fmt.Fprintf(s.Stderr, "*.%s %s\n", result.Domain, dnscheck.Describe(ctx, net.DefaultResolver, name, domains.Ingresses))
	}
	result.ACME, err = s.certificates.Apply(ctx, s.Client, s.Stderr, func(question string) (bool, error) {
		answer, err := s.ask(ctx, question+" [y/N]")
		if err != nil {
			return false, err
		}
		return cli.IsYes(answer), nil
	})
	return err
}
