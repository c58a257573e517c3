package main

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

func (s *serverSetup) setUpMesh(ctx context.Context) error {
	store, host := contexts.UserStore(), s.server.Host
	s.name = cmp.Or(s.name, store.NameOf(s.server.Operator.Fingerprint), s.domain, strings.Trim(strings.ReplaceAll(host.Address, ":", "-"), "-"), "mesh")
	if !s.server.Started { // otherwise Save checks it, after the installer has restored a missing operator.json
		if err := store.CheckAvailable(s.name, ""); err != nil {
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
	defer func() { s.client.Close() }() // saveOwnContext replaces it
	result := setupResult{Context: s.name, File: store.Path(s.name)}
	if err := s.openIngress(ctx, store, file, &result); err != nil {
		return err
	}
	if err := s.setUpDomain(ctx, &result); err != nil {
		return err
	}
	if result.Backups, err = s.offerBackups(ctx, store, file.Fingerprint); err != nil {
		return err
	}
	return s.printResult(result, func() {
		fmt.Fprintf(s.stdout, "\nthe mesh is ready; its context %s is stored in %s\n", result.Context, result.File)
		if s.contextFile("") != result.File {
			fmt.Fprintf(s.stdout, "other commands still use %s; to switch: export MESH_CONTEXT=%s\n", s.contextFile(""), s.name)
		}
		fmt.Fprintln(s.stdout, "next: run mesh launch in your project's directory")
	})
}

func (s *serverSetup) installMesh(ctx context.Context) error {
	machine, address, public := s.server, s.address, s.publicAddress
	if !machine.Installed {
		address, public = cmp.Or(address, machine.FirstNode.Address, machine.RouteAddress), cmp.Or(public, machine.NATAddress(ctx))
		if address == "" {
			return usageError("%s has no default route for IPv4: pass its address with --address", machine.Host.Destination)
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
			fmt.Fprintln(s.stderr, "note: on an installed mesh, --complete takes effect only with --upgrade")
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

func (s *serverSetup) connectOrRepair(ctx context.Context, store contexts.Store) (apiclient.ContextFile, error) {
	file, err := s.connectThroughSSH(ctx, store)
	if !errors.Is(err, errNoAccess) {
		return file, err
	}
	s.announce("%v", err)
	if err := s.confirm(ctx, "get a new one with mesh-genesis repair?"); err != nil {
		return file, err
	}
	if err := s.server.Genesis(ctx, "repair"); err != nil {
		return file, err
	}
	if err := s.server.Inspect(ctx); err != nil {
		return file, err
	}
	return s.connectThroughSSH(ctx, store)
}

// connectThroughSSH sets s.client, and returns a context without a URL. It prefers the workstation's own token to the server's.
func (s *serverSetup) connectThroughSSH(ctx context.Context, store contexts.Store) (apiclient.ContextFile, error) {
	host, operator := s.server.Host, s.server.Operator
	file := apiclient.ContextFile{Mesh: operator.Mesh, Fingerprint: operator.Fingerprint, Ingress: true, SSH: host.Destination}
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
	if stored, err := apiclient.ReadContext(store.Path(s.name)); err == nil && stored.Fingerprint == file.Fingerprint {
		tokens = []string{stored.Token, operator.Token}
	}
	for _, file.Token = range tokens {
		s.client = apiclient.New(apiclient.ContextFile{URL: "https://" + address, Fingerprint: file.Fingerprint, Token: file.Token})
		_, err := api.NodeList.Do(ctx, s.client, api.None{})
		if err == nil {
			s.client.Patience = reconnectTimeout
			return file, nil
		}
		s.client.Close()
		if !api.HasCode(err, api.CodeUnauthenticated) {
			return file, &exitError{code: exitUnreachable, message: "call the controller through SSH: " + err.Error(), hints: []string{
				"the server's sshd must allow local forwarding: see AllowTcpForwarding and PermitOpen",
			}}
		}
	}
	return file, errNoAccess
}

// openIngress stores the context, and makes the ingress lead to the controller. The context comes first, so that the user can
// examine an ingress that fails.
func (s *serverSetup) openIngress(ctx context.Context, store contexts.Store, file apiclient.ContextFile, result *setupResult) error {
	shown, err := api.NodeShow.Do(ctx, s.client, api.NodeRef{Node: s.server.FirstNode.Name})
	if err != nil {
		return err
	}
	list, err := api.AssignmentList.Do(ctx, s.client, api.None{})
	if err != nil {
		return err
	}
	node := shown.Node
	var present map[string]string
	if i := slices.IndexFunc(list.Assignments, func(a api.Assignment) bool { return a.Module == schema.IngressModule && a.Node == node.Name }); i >= 0 {
		present = list.Assignments[i].Settings
	}
	settings := s.ingressSettings(present)
	httpPort, port := cmp.Or(settings["http-port"], "80"), compose.PublicIngressPort(settings)
	behindProxy := port != cmp.Or(settings["https-port"], "443")
	file.URL = "https://" + net.JoinHostPort(cmp.Or(s.server.Host.Address, node.PublicAddress, node.Address), port)
	if _, err := netip.ParseAddr(s.server.Host.Address); err != nil && s.server.Host.Address != "" { // the name may later lead to a CDN
		file.IngressAddress = net.JoinHostPort(cmp.Or(node.PublicAddress, node.Address), port)
	}
	if err := s.saveOwnContext(ctx, store, &file); err != nil {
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
	direct := apiclient.New(file).WithProxy(s.getenv)
	defer direct.Close()
	direct.Patience = ingressStartTimeout
	_, err = api.SystemVersion.Do(ctx, direct, api.None{})
	if result.Reachable = err == nil; !result.Reachable {
		fmt.Fprintf(s.stderr, "warning: %v\nCommands will use SSH, but visitors need the ports too. %s\n", err, advice)
	}
	return nil
}

// offerToOpenPorts does not take -y as consent, because the server may be private on purpose.
func (s *serverSetup) offerToOpenPorts(ctx context.Context, ports ...string) error {
	closed, err := s.server.PortsClosedByUFW(ctx, ports...)
	if err != nil {
		return err
	}
	if len(closed) == 0 {
		return nil
	}
	fmt.Fprintf(s.stderr, "the server's ufw has no rule for %s/tcp, which visitors and Let's Encrypt need\n", strings.Join(closed, ","))
	answer, err := s.ask(ctx, "allow connections from any address? [y/N]")
	if err != nil {
		return err
	}
	if !isYes(answer) {
		return nil
	}
	return s.server.AllowInUFW(ctx, closed)
}

// ensureIngress deploys the ingress with the wanted settings, unless the node already runs it so. It asks before it replaces one that serves.
func (s *serverSetup) ensureIngress(ctx context.Context, node api.Node, present, wanted map[string]string) error {
	if err := s.refuseConflicts("the ingress cannot start", ingressConflicts(s.server.State, wanted)); err != nil {
		return err
	}
	if i := slices.IndexFunc(node.Modules, func(m api.NodeModule) bool { return m.Module == schema.IngressModule && m.Running != "" }); i >= 0 {
		if maps.Equal(present, wanted) {
			if state := node.Modules[i].State; state != "running" {
				fmt.Fprintf(s.stderr, "note: the ingress is %s; see mesh why ingress\n", state)
			}
			return nil
		}
		question := "let the ingress lead to the controller?"
		if wanted["https-port"] != present["https-port"] {
			question = "move the ingress to the ports " + wanted["http-port"] + " and " + wanted["https-port"] + ", and " + question
		}
		if err := s.confirm(ctx, question+" This also deploys its last build and its pending settings."); err != nil {
			return err
		}
	}
	s.announce("starting the ingress")
	err := s.deployOwnModule(ctx, api.LastBuild, api.AssignIn{Module: schema.IngressModule, Node: node.Name, Settings: wanted})
	if api.HasCode(err, api.CodeInvalidInput) {
		return &exitError{code: exitFailed, message: err.Error(), hints: []string{
			"a mesh of an earlier release first needs: mesh setup " + s.server.Host.Destination + " --upgrade",
		}}
	}
	return err
}

// setUpDomain sets the default domain, checks its DNS record and offers certificates.
func (s *serverSetup) setUpDomain(ctx context.Context, result *setupResult) error {
	s.announce("checking DNS and certificates")
	domains, err := api.DomainList.Do(ctx, s.client, api.None{})
	if err != nil {
		return err
	}
	if s.domain != "" && s.domain != domains.Default {
		if domains, err = api.DomainDefault.Do(ctx, s.client, api.DomainDefaultIn{Domain: s.domain}); err != nil {
			return err
		}
	}
	if result.Domain = domains.Default; result.Domain == "localhost" {
		fmt.Fprintln(s.stderr, "applications get no public host names until you repeat this command with --domain")
	} else {
		// A new name each time, because resolvers cache the absence of a record.
		name := fmt.Sprintf("check-%d.%s", time.Now().Unix(), result.Domain)
		fmt.Fprintf(s.stderr, "*.%s %s\n", result.Domain, dnscheck.Describe(ctx, net.DefaultResolver, name, domains.Ingresses))
	}
	result.ACME, err = s.certificates.Apply(ctx, s.client, s.stderr, func(question string) (bool, error) {
		answer, err := s.ask(ctx, question+" [y/N]")
		return isYes(answer), err
	})
	return err
}

// sshFallback returns the [apiclient.Client.Fallback] of a context that mesh setup has stored.
func (a *app) sshFallback(file apiclient.ContextFile) func(context.Context) (string, error) {
	if file.SSH == "" {
		return nil
	}
	tunnel := &remote.Forwarder{Port: file.ControllerPort, Connect: func(ctx context.Context) (*remote.Host, error) {
		fmt.Fprintf(a.stderr, "note: no controller responds at %s; connecting through ssh %s\n", file.URL, file.SSH)
		host, err := remote.New(ctx, file.SSH)
		if err != nil {
			return nil, err
		}
		if !a.isInteractive() { // ssh would prompt on /dev/tty, and a script would wait forever
			host.DisablePrompts()
		}
		return host, nil
	}}
	return tunnel.Address
}
