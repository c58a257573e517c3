package repair

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/rollout"
	"github.com/mesh-control/mesh/genesis/internal/servers"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/network/lostaddress"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// addressChange is stored on disk so that an interrupted change can resume.
type addressChange struct {
	From     string `json:"from"`
	To       string `json:"to"`
	Switched bool   `json:"switched,omitempty"` // the servers and the control plane use To
}

func (r *repairer) checkAddressOptions() error {
	if ip, _ := netip.ParseAddr(r.wantedAddress); r.wantedAddress != "" && (!ip.Is4() || ip.IsLoopback() || lostaddress.IsLost(r.wantedAddress)) {
		return fmt.Errorf("--address %s is not an IPv4 address of this machine's network: choose one from ip address, "+
			"and pass one that NAT maps to it as --public-address", r.wantedAddress)
	}
	return reconcile.CheckPublicAddress(r.PublicAddress)
}

// resumeAddressChange makes every address usable that a server may listen on, and completes an interrupted switch.
func (r *repairer) resumeAddressChange(ctx context.Context) error {
	if err := r.checkEngineIfAddressIsLost(ctx); err != nil {
		return err
	}
	err := files.ReadJSON(r.Layout().AddressChangeFile(), &r.change)
	if errors.Is(err, fs.ErrNotExist) {
		return lostaddress.Keep(r.Address) // the host may be stopped, or of an earlier release
	}
	if err := errors.Join(err, lostaddress.Keep(r.change.From), lostaddress.Keep(r.change.To)); err != nil {
		return err
	}
	if r.change.Switched {
		return nil
	}
	return r.switchAddress(ctx)
}

func (r *repairer) repairAddress(ctx context.Context) (string, error) {
	before := cmp.Or(r.change.From, r.Address)
	if r.change.Switched {
		if err := r.finishAddressChange(ctx); err != nil {
			return "", err
		}
	}
	to := cmp.Or(r.wantedAddress, r.Address)
	if lostaddress.IsLost(to) {
		if to, _ = ports.DefaultRouteAddress(); !isLikelySuccessor(r.Address, to) {
			return "", fmt.Errorf("this machine has lost %s: start the interface that had it, or move the mesh with --address %s", r.Address, cmp.Or(to, "ADDRESS"))
		}
	}
	if to != r.Address {
		if err := r.changeAddress(ctx, to); err != nil {
			return "", err
		}
	}
	client := r.APIClient()
	defer client.Close()
	if err := r.SetPublicAddress(ctx, client); err != nil {
		return "", err
	}
	if before == r.Address && r.PublicAddress == "" {
		return r.Address + " is unchanged", nil
	}
	return r.describeNextSteps(ctx, client)
}

// checkEngineIfAddressIsLost keeps a repair from taking over the address of a stopped engine's bridge.
func (r *repairer) checkEngineIfAddressIsLost(ctx context.Context) error {
	if !lostaddress.IsLost(r.Address) || r.EngineSocket() == "" {
		return nil
	}
	e, err := engine.Open(r.Engine)
	if err != nil {
		return err
	}
	defer e.Close()
	if err := e.Ping(ctx); err != nil {
		return fmt.Errorf("%w; start the container engine first", err)
	}
	return nil
}

// isLikelySuccessor reports whether two addresses are both public, or in one network. Otherwise a private interface may merely be down,
// and moving would expose the servers.
func isLikelySuccessor(lost, candidate string) bool {
	from, _ := netip.ParseAddr(lost)
	to, _ := netip.ParseAddr(candidate)
	isPublic := func(a netip.Addr) bool {
		return a.IsGlobalUnicast() && !a.IsPrivate() && !netip.MustParsePrefix("100.64.0.0/10").Contains(a)
	}
	return from != to && ((isPublic(from) && isPublic(to)) || netip.PrefixFrom(from, 16).Contains(to))
}

func (r *repairer) changeAddress(ctx context.Context, to string) error {
	if err := r.checkAddressCanChange(ctx); err != nil {
		return fmt.Errorf("the mesh stays at %s, and does not move to %s: %w", r.Address, to, err)
	}
	r.change = addressChange{From: r.Address, To: to}
	if err := fsutil.WriteJSON(r.Layout().AddressChangeFile(), r.change); err != nil {
		return err
	}
	for _, step := range []func(context.Context) error{r.switchAddress, r.awaitController} {
		if err := step(ctx); err != nil {
			return fmt.Errorf("%w; fix the cause, and run the repair again", err)
		}
	}
	return r.finishAddressChange(ctx)
}

func (r *repairer) checkAddressCanChange(ctx context.Context) error {
	client := r.APIClient()
	defer client.Close()
	list, err := api.AssignmentList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(list.Assignments, func(a api.Assignment) bool { return a.Module == "controller" && a.Node != r.Node }) {
		return errors.New("other nodes run controllers too: replace this machine as in docs/operations/high-availability.md")
	}
	printStep(r.Out, "checking that the mesh can move")
	if err := r.Servers.WaitReady(ctx); err != nil {
		return err
	}
	return rollout.CheckCanPush(ctx, client, r.Node, r.options.PushPending)
}

// switchAddress restarts the host, the servers and then the control plane on the new address.
func (r *repairer) switchAddress(ctx context.Context) error {
	printStep(r.Out, "moving the servers from %s to %s", r.change.From, r.change.To)
	r.Address = r.change.To
	r.InitFoundationConfig(r.Keys)
	config, err := r.ControllerConfig()
	if err != nil {
		return err
	}
	if err := r.LocalNodeHost().Readdress(ctx, r.change.From, r.change.To); err != nil {
		return err
	}
	change := reconcile.AddressChange{Config: config, Node: r.Node, From: r.change.From, To: r.change.To}
	if err := r.moveServers(ctx, change); err != nil {
		return err
	}
	printStep(r.Out, "moving the controller and the catalogue")
	if err := r.moveControlPlane(ctx, change); err != nil {
		return err
	}
	if err := errors.Join(r.WriteOperatorContext(), r.WriteAddressesScript(), r.StoreInstallationFilesInDatabase(ctx)); err != nil {
		return err
	}
	r.change.Switched = true
	return fsutil.WriteJSON(r.Layout().AddressChangeFile(), r.change)
}

func (r *repairer) moveServers(ctx context.Context, change reconcile.AddressChange) error {
	records, err := r.Servers.Backend().DatabaseRecords(ctx)
	if err != nil {
		return err
	}
	for _, service := range records.Resources {
		service.Env["LISTEN_ADDRESS"] = r.Address // restarts a process, which reads the address from its own configuration file
	}
	if change.Config.Database, err = r.findDatabase(ctx); err != nil {
		return r.LocalNodeHost().WithProblems(err)
	}
	next, err := change.MoveServers(ctx, records.Resources)
	if err != nil {
		return err
	}
	if err := r.applyDeclaration(ctx, next, append(r.Servers.Modules(), compose.FoundationModule)...); err != nil {
		return err
	}
	return r.Servers.WaitReady(ctx)
}

// findDatabase returns the URL at which PostgreSQL responds. An interrupted run may have moved it already.
func (r *repairer) findDatabase(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	at, other := r.Servers, r.change.From
	return retry.Do(ctx, func() (string, error) {
		at.Address, other = other, at.Address
		databases, err := at.Databases()
		if err != nil {
			return "", err
		}
		conn, err := store.Connect(ctx, databases.Controller)
		if err != nil {
			return "", err
		}
		return databases.Controller, conn.Close(ctx)
	})
}

func (r *repairer) moveControlPlane(ctx context.Context, change reconcile.AddressChange) error {
	databases, err := r.Servers.Databases()
	if err != nil {
		return err
	}
	pool, err := store.WaitOpen(ctx, databases.Superuser)
	if err != nil {
		return err
	}
	defer pool.Close()
	if err := pool.Tx(ctx, func(tx pgx.Tx) error { return r.RewriteGitURLs(ctx, tx, r.change.From) }); err != nil {
		return err
	}
	given, err := r.ControlPlaneSecrets(change.Config)
	if err != nil {
		return err
	}
	// An operator may have replaced the other secrets.
	given = slices.DeleteFunc(given, func(s reconcile.GivenSecret) bool { return !bytes.Contains(s.Value, []byte(r.Address+":")) })
	next, err := change.MoveControlPlane(ctx, given)
	if err != nil {
		return err
	}
	return r.applyDeclaration(ctx, next, "controller", "catalogue")
}

func (r *repairer) applyDeclaration(ctx context.Context, next reconcile.AdoptOutput, modules ...string) error {
	if err := servers.BlockedError(next.Blocked); err != nil {
		return err
	}
	return r.LocalNodeHost().ApplyModules(ctx, next.Declaration, modules)
}

// finishAddressChange gives the node's other modules the new address.
func (r *repairer) finishAddressChange(ctx context.Context) error {
	printStep(r.Out, "restarting the modules that use the address")
	client := r.APIClient()
	defer client.Close()
	failure := controlplane.PushUnblocked(ctx, client, r.Node)
	if err := ctx.Err(); err != nil {
		return err
	}
	// From here on the CLI can finish the work, so an application that fails must not block the other commands.
	if err := errors.Join(lostaddress.Release(r.change.From), os.Remove(r.Layout().AddressChangeFile())); err != nil {
		return err
	}
	if failure != nil {
		next, _ := r.describeNextSteps(ctx, client)
		return fmt.Errorf("some modules still use %s; see mesh status, and run mesh push %s --retry: %w\n%s", r.change.From, r.Node, failure, next)
	}
	return nil
}

func (r *repairer) describeNextSteps(ctx context.Context, client api.Caller) (string, error) {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return "", err
	}
	advertised := r.Address
	var steps []string
	for _, node := range list.Nodes {
		if node.Name == r.Node {
			advertised = cmp.Or(node.PublicAddress, advertised)
		} else {
			steps = append(steps, fmt.Sprintf("unless %s reconnects, run there the line from: mesh node invite %[1]s --rejoin", node.Name))
		}
	}
	if len(steps) > 0 || r.PublicAddress != "" {
		steps = append(steps, "run: mesh push --behind")
	}
	if advertised != r.Address && r.PublicAddress == "" {
		steps = append(steps, "if "+advertised+" no longer leads here, repeat the repair with --public-address")
	}
	steps = append(steps, "point your DNS records at "+advertised, "on each workstation, run: mesh setup USER@"+advertised)
	return "the mesh is at " + r.Address + "\n\nnext: " + strings.Join(steps, "\n      "), nil
}
