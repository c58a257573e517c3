// Package repair implements mesh-genesis repair, which restores access to an installed mesh.
package repair

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// Options has the fields of genesis.RepairOptions, where they are documented.
type Options struct {
	PushPending bool
	NewKeys     *NewKeysOptions
}

// repairer holds the options of a repair, which loading the installation would overwrite, and its progress.
type repairer struct {
	*installation.Installation
	options       Options
	wantedAddress string
	change        addressChange
	keys          keyRepair
}

// Run repairs the mesh in in.Dir, which need not be loaded. It moves the mesh to in.Address, if that is set. It changes only what is
// broken, and resumes when it is run again.
func Run(ctx context.Context, in *installation.Installation, options Options) error {
	r := &repairer{Installation: in, options: options, wantedAddress: in.Address}
	r.keys = keyRepair{Installation: in, options: options.NewKeys, switcher: keySwitch{Installation: in}, reconnect: r.reconnect}
	if err := errors.Join(in.ResolveDir(), r.checkAddressOptions()); err != nil {
		return err
	}
	switch _, err := os.Stat(in.Layout().HandOverFile()); {
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("%w: run the repair as root", err)
	case err != nil:
		return fmt.Errorf("no mesh is installed in %s: check --dir, or run mesh-genesis install", in.Dir)
	}
	note, err := r.repairDisk(ctx)
	if err != nil {
		return fmt.Errorf("disk: %w", err)
	}
	if note != "" {
		fmt.Fprintf(in.Out, "%-7s %s\n", "disk", note)
	}
	if files.Exists(in.Layout().MoveStateFile()) {
		return fmt.Errorf("a move is unfinished in %s: run mesh-genesis move again", in.Dir)
	}
	in.Repairing = true
	return in.RerunPhases(ctx,
		journal.Phase{Name: "servers", Run: r.startServers},
		journal.Phase{Name: "token", Run: r.repairToken}, // first, because the remedy for a refused change of address needs the CLI
		journal.Phase{Name: "address", Run: r.repairAddress},
		journal.Phase{Name: "keys", Run: r.keys.run},
	)
}

func (r *repairer) startServers(ctx context.Context) (string, error) {
	if err := r.resumeAddressChange(ctx); err != nil {
		return "", err
	}
	if err := r.LocalNodeHost().EnsureRunning(ctx); err != nil {
		return "", err
	}
	if err := r.keys.switcher.resume(ctx); err != nil {
		return "", err
	}
	return "the controller responds at " + r.ControllerURL(), r.awaitController(ctx)
}

func (r *repairer) reconnect(ctx context.Context) error {
	if err := r.awaitController(ctx); err != nil {
		return err
	}
	note, err := r.repairToken(ctx)
	if err != nil {
		return err
	}
	printStep(r.Out, "%s", note)
	return nil
}

// awaitController waits until the controller accepts the installer.
func (r *repairer) awaitController(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*controlplane.Timeout) // PostgreSQL may have to recover first
	defer cancel()
	announced := false
	_, err := retry.Do(ctx, func() (info api.VersionInfo, err error) {
		if err = r.RegisterIdentity(ctx); err == nil || store.LoginRefused(err) {
			client := r.APIClient()
			defer client.Close()
			var callErr error
			if info, callErr = api.SystemVersion.Do(ctx, client, api.None{}); callErr == nil {
				return info, nil
			}
			err = errors.Join(err, callErr)
		}
		if !announced {
			printStep(r.Out, "waiting for PostgreSQL and the controller")
			announced = true
		}
		return info, err
	})
	if err != nil {
		return r.LocalNodeHost().WithProblems(fmt.Errorf("connect to the controller at %s: %w", r.ControllerURL(), err))
	}
	return nil
}

func printStep(out io.Writer, format string, args ...any) {
	fmt.Fprintf(out, "        "+format+"\n", args...)
}

// repairToken makes operator.json work. A new token is that of a separate operator, because replacing the first operator's would lock
// out a workstation that has it.
func (r *repairer) repairToken(ctx context.Context) (string, error) {
	file, note := r.OperatorContext(), r.Layout().OperatorFile()+" works"
	client := apiclient.New(file)
	defer client.Close()
	_, err := api.OperatorList.Do(ctx, client, api.None{})
	if api.HasCode(err, api.CodeUnauthenticated) || api.HasCode(err, api.CodeForbidden) {
		name := fmt.Sprintf("root@%.58s", r.Node)
		file.Token, err = r.issueAdminToken(ctx, name)
		note = r.Layout().OperatorFile() + " has a new token, of the administrator " + name
	}
	if err != nil {
		return "", err
	}
	return note, fsutil.WriteJSON(r.Layout().OperatorFile(), file)
}

func (r *repairer) issueAdminToken(ctx context.Context, name string) (string, error) {
	client, admin := r.APIClient(), api.Grant{Role: "admin"}
	defer client.Close()
	issued, err := api.OperatorAdd.Do(ctx, client, api.OperatorAddIn{Name: name, Grants: []api.Grant{admin}})
	if api.HasCode(err, api.CodeConflict) {
		if _, err = api.OperatorGrant.Do(ctx, client, api.OperatorGrantIn{Name: name, Grant: admin}); err == nil {
			issued, err = api.OperatorRenew.Do(ctx, client, api.OperatorTokenIn{Name: name})
		}
	}
	if err != nil {
		return "", fmt.Errorf("issue a token for operator %s: %w", name, err)
	}
	return issued.Token, nil
}
