package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/cmd/mesh/internal/remote"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// recoveryFlags are the flags of mesh setup --recover.
type recoveryFlags struct {
	target   string
	lost     []string
	rehearse bool
	request  recovery.Request // has the key and the target's credentials
}

func (f *recoveryFlags) readSecrets(ctx context.Context, a *cli.App, access backups.TargetFlags) error {
	if access.KeyFile == "" {
		return errors.New("--recover needs --key-file, with the mesh's recovery key")
	}
	target, err := backups.ReadTargetAccess(ctx, a, f.target, access)
	if err != nil {
		return err
	}
	key, err := backups.ReadRecoveryKey(ctx, a, access.KeyFile)
	if err != nil {
		return err
	}
	f.request = recovery.Request{Key: key.Text("", time.Now()), Target: backupstore.Target(target)}
	return nil
}

// meshRecovery is one run of mesh setup --recover. The installer and the controller recover the mesh. The workstation adds what
// needs its SSH logins or its view from outside: it rejoins the other nodes, stores the context, and requests the routes.
type meshRecovery struct {
	*ServerSetup
	store     contexts.Store
	installer server.Recovery
	firstNode api.Node
	ingress   map[string]string // the settings of the first node's, or nil
	result    recoveryResult
}

// recoveryResult is the JSON output of mesh setup --recover.
type recoveryResult struct {
	Context   string         `json:"context"`
	File      string         `json:"file"`
	URL       string         `json:"url"`
	Backup    string         `json:"backup"` // the ID of the mesh's backup that was recovered
	Rehearsal bool           `json:"rehearsal,omitempty"`
	Routes    []checkedRoute `json:"routes"`
	DNS       []staleRecord  `json:"dns"`
}

func (s *ServerSetup) recoverMesh(ctx context.Context) error {
	r := &meshRecovery{ServerSetup: s, store: contexts.UserStore(), installer: server.Recovery{Server: s.Server, Request: s.recovery.request}}
	if err := r.prepareServer(ctx); err != nil {
		return err
	}
	plan, err := r.confirmPlan(ctx)
	if err != nil {
		return err
	}
	if err := r.startControlPlane(ctx, plan); err != nil {
		return err
	}
	file, err := s.connectOrRepair(ctx, r.store)
	if err != nil {
		return err
	}
	defer func() { s.Client.Close() }() // SaveOwnContext replaces it
	if err := r.saveContext(ctx, file); err != nil {
		return err
	}
	if err := r.rejoinSurvivors(ctx); err != nil {
		return err
	}
	return r.finish(ctx)
}

// prepareServer installs the programs, unless the recovery has begun with others.
func (r *meshRecovery) prepareServer(ctx context.Context) error {
	machine := r.Server
	if machine.Installed && !machine.FromBackup {
		return &cli.ExitError{Code: cli.ExitFailed, Message: machine.Host.Destination + " already has a mesh; nothing was changed", Hints: []string{
			"name a new server; to restore a module's data in this mesh, run mesh backup restore MODULE",
		}}
	}
	defaultAddress := cmp.Or(machine.FirstNode.Address, machine.RouteAddress)
	if r.address == "" && defaultAddress == "" {
		return cli.UsageError("%s has no default route for IPv4: pass its address with --address", machine.Host.Destination)
	}
	if !machine.Started { // later, some of the listeners are the mesh's own
		conflicts := machine.InstallerConflicts(cmp.Or(r.address, defaultAddress))
		if err := r.refuseConflicts("the server is not ready for a mesh; nothing was changed", conflicts); err != nil {
			return err
		}
	}
	r.installer.Request.DefaultAddress = defaultAddress
	r.installer.Flags = r.addressFlags(r.address, cmp.Or(r.publicAddress, machine.NATAddress(ctx)))
	for _, node := range r.recovery.lost {
		r.installer.Flags = append(r.installer.Flags, "--lost="+node)
	}
	if r.recovery.rehearse { // an earlier installer refuses the flag, but would ignore a field of the request
		r.installer.Flags = append(r.installer.Flags, "--rehearse")
	}
	keepsPrograms := machine.Installed || (machine.Started && r.releaseLocation == "" && !r.complete)
	if machine.HasInstaller && keepsPrograms {
		return machine.InstallDependencies(ctx)
	}
	return r.installPrograms(ctx, server.FirstMachine)
}

// confirmPlan chooses the context's name, and asks unless the recovery has begun.
func (r *meshRecovery) confirmPlan(ctx context.Context) (recovery.Plan, error) {
	r.announce("reading the backups at %s", r.recovery.target)
	plan, err := r.installer.Plan(ctx)
	if err != nil {
		return plan, err
	}
	r.installer.Request.Backup = plan.Backup
	r.result.Backup = plan.Backup
	r.result.Rehearsal = r.recovery.rehearse
	stored := r.store.NameOf(plan.Fingerprint)
	if r.recovery.rehearse {
		r.Name = cmp.Or(r.Name, "rehearsal-"+r.nameAfterHost())
	}
	r.Name = cmp.Or(r.Name, stored)
	planned := apiclient.ContextFile{Fingerprint: plan.Fingerprint, Rehearsal: r.recovery.rehearse}
	if err := r.store.CheckAvailable(cmp.Or(r.Name, r.nameAfterHost()), planned); err != nil {
		return plan, err
	}
	if plan.Begun {
		r.announce("resuming the recovery from backup %s", plan.Backup)
		return plan, nil
	}
	if r.recovery.rehearse {
		plan.Print(r.Stderr)
		return plan, r.Confirm(ctx, "rehearse the recovery on "+r.Server.Host.Destination+", and block that server's outbound network?")
	}
	if stored != "" {
		if err := checkStoredMeshIsOff(ctx, r.store.Path(stored)); err != nil {
			return plan, err
		}
	}
	plan.Print(r.Stderr)
	if plan.MeshOnly {
		fmt.Fprintln(r.Stderr, "An earlier release wrote this backup, so you must then restore the modules yourself.")
	}
	return plan, r.Confirm(ctx, "recover the mesh on "+r.Server.Host.Destination+", without the writes since these backups?")
}

// checkStoredMeshIsOff repeats the installer's check from the workstation, whose context knows the old mesh's public address.
func checkStoredMeshIsOff(ctx context.Context, path string) error {
	file, err := apiclient.ReadContext(path)
	if err != nil {
		return err
	}
	addresses := strings.Fields(file.Addresses + " " + file.IngressAddress)
	if u, err := url.Parse(file.URL); err == nil {
		addresses = append(addresses, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	}
	return recovery.CheckOldMeshIsOff(ctx, file.Fingerprint, addresses...)
}

func (r *meshRecovery) startControlPlane(ctx context.Context, plan recovery.Plan) error {
	r.announce("recovering the mesh in %s", r.dir)
	err := r.installer.Run(ctx, recovery.StageStart)
	if err != nil && plan.MeshOnly {
		return fmt.Errorf("%w; once the mesh runs, mesh setup %s stores its context", err, r.Server.Host.Destination)
	}
	if err != nil {
		return err
	}
	return r.Server.Inspect(ctx)
}

// saveContext deploys no ingress, unlike an installation: the recovery brings back the one that ran.
func (r *meshRecovery) saveContext(ctx context.Context, file apiclient.ContextFile) (err error) {
	if r.firstNode, r.ingress, err = r.readFirstIngress(ctx); err != nil {
		return err
	}
	if r.ingress["pass-controller"] == "true" {
		r.pointAtIngress(&file, r.firstNode, compose.PublicIngressPort(r.ingress))
	} else {
		file.Ingress = false
		file.URL = "https://" + net.JoinHostPort(r.serverAddress(r.firstNode), strconv.Itoa(file.ControllerPort))
	}
	domains, err := api.DomainList.Do(ctx, r.Client, api.None{})
	if err != nil {
		return err
	}
	if domains.Default != "localhost" && r.store.CheckAvailable(domains.Default, file) == nil {
		r.Name = cmp.Or(r.Name, domains.Default)
	}
	r.Name = cmp.Or(r.Name, r.nameAfterHost())
	r.result.Context = r.Name
	r.result.File = r.store.Path(r.Name)
	r.result.URL = file.URL
	return r.SaveOwnContext(ctx, r.store, &file)
}

// rejoinSurvivors runs while the controller recovers the modules. The installer later prints a command for each node that is left.
func (r *meshRecovery) rejoinSurvivors(ctx context.Context) error {
	plan, err := r.installer.Plan(ctx)
	if err != nil {
		return err
	}
	wanted := func(node string) bool { return slices.Contains(plan.Rejoin, node) }
	nodes := newNodeLogins(r.ServerSetup)
	nodes.fingerprint = plan.Fingerprint
	defer nodes.close()
	if _, err := nodes.connect(ctx, wanted); err != nil {
		return err
	}
	r.installer.Request.Rejoined, err = nodes.rejoin(ctx, wanted)
	return err
}

// finish continues after a step that fails, because the modules that are back need their DNS records and a backup.
func (r *meshRecovery) finish(ctx context.Context) error {
	var problems []string
	for _, step := range []func(context.Context) error{r.awaitModules, r.checkRoutes, r.backUp} {
		err := step(ctx)
		if ctx.Err() != nil || errors.Is(err, remote.ErrConnection) {
			return cmp.Or(err, ctx.Err())
		}
		if err != nil {
			problems = append(problems, err.Error())
		}
	}
	outcome := "the mesh is recovered"
	switch {
	case r.recovery.rehearse:
		outcome = "the rehearsal runs"
	case len(problems) > 0:
		outcome = "the mesh runs"
	}
	err := r.PrintResult(r.result, func() {
		r.printContext(outcome, r.result.File)
		printStaleRecords(r.Stdout, r.result.DNS)
	})
	if len(problems) > 0 {
		problems = append(problems, "remove the cause, and run the same command again")
		return errors.Join(err, &cli.ExitError{Code: cli.ExitPartly, Message: "the recovery is incomplete", Hints: problems})
	}
	return err
}

func (r *meshRecovery) awaitModules(ctx context.Context) error {
	r.announce("waiting for the modules")
	if err := r.installer.Run(ctx, recovery.StageFinish); err != nil {
		return fmt.Errorf("not every module is back, as listed above: %w", err)
	}
	return nil
}

func (r *meshRecovery) checkRoutes(ctx context.Context) error {
	visitor := routeVisitor{client: r.Client, log: r.Stderr}
	if r.ingress != nil {
		port := compose.PublicIngressPort(r.ingress)
		visitor.node = r.firstNode.Name
		visitor.address = net.JoinHostPort(r.serverAddress(r.firstNode), port)
		if behindProxy := port != cmp.Or(r.ingress["https-port"], "443"); !behindProxy {
			if err := r.offerToOpenPorts(ctx, cmp.Or(r.ingress["http-port"], "80"), port); err != nil {
				return err
			}
		}
	}
	r.announce("requesting the routes")
	routes, unserved := visitor.visitAll(ctx)
	r.result.Routes = routes
	if r.ingress == nil || r.recovery.rehearse { // no record has led to the lost machine, or each must stay
		return unserved
	}
	domains, err := api.DomainList.Do(ctx, r.Client, api.None{})
	if err != nil {
		return errors.Join(unserved, err)
	}
	address := cmp.Or(r.publicAddress, r.Server.NATAddress(ctx), r.firstNode.PublicAddress, r.firstNode.Address)
	r.result.DNS = findStaleRecords(ctx, net.DefaultResolver, routes, domains, address)
	return unserved
}

func (r *meshRecovery) backUp(ctx context.Context) error {
	if r.recovery.rehearse {
		r.announce("skipping the backup: a rehearsal only reads %s", r.recovery.target)
		return nil
	}
	r.announce("backing up the mesh to %s", r.recovery.target)
	if err := r.awaitEarlierBackup(ctx); err != nil {
		return err
	}
	if err := backups.RunBackups(ctx, r.quietly(), r.Client, api.BackupModuleIn{Module: api.MeshBackups}); err != nil {
		return fmt.Errorf("the recovered mesh has no backup yet: %w", err)
	}
	return nil
}

// awaitEarlierBackup waits for one that an interrupted run of the command has started, because the controller would refuse another.
func (r *meshRecovery) awaitEarlierBackup(ctx context.Context) error {
	status, err := api.BackupStatusShow.Do(ctx, r.Client, api.None{})
	if err != nil {
		return err
	}
	i := slices.IndexFunc(status.Running, func(run api.BackupRun) bool { return run.Module == api.MeshBackups && run.Kind == api.RunBackup })
	if i < 0 {
		return nil
	}
	run, err := backups.AwaitBackupRun(ctx, r.quietly(), r.Client, status.Running[i])
	if err != nil && run.State != api.RunFailed { // after a failed one, the next decides
		return err
	}
	return nil
}
