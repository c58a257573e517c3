package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
)

// checkMissingPlugin is the finding for a fork that was restored without its --source.
const checkMissingPlugin = "plugins.missing"

// checkIncompleteData is the finding for a module that is held back without its data.
const checkIncompleteData = "backup.incomplete"

func (r *restorer) printRemainingSteps(ctx context.Context) {
	r.printRestoreSummary()
	r.printOperators(ctx)
	if err := r.printMissingArtifacts(ctx); err != nil {
		fmt.Fprintf(r.Out, "warning: could not check for missing images (run mesh doctor): %v\n", err)
	}
}

// printRestoreSummary lists the restored data and the steps that remain for the operator.
func (r *restorer) printRestoreSummary() {
	printf := func(format string, arguments ...any) { fmt.Fprintf(r.Out, format+"\n", arguments...) }
	printf("\nmesh %s is running at %s, recovered as of %s", r.Mesh, r.ControllerURL(), r.describeBackup())
	printf("restored  database, keys, identity of %s; %s", r.Node, strings.Join(moduleNames(r.backup.Held), ", "))
	builtByInstaller := func(module string) bool { return files.Exists(r.Layout().ResultFile(module)) }
	if rest := slices.DeleteFunc(moduleNames(r.backup.Rebuilt), builtByInstaller); len(rest) > 0 {
		printf("rebuild   %s: mesh build --behind, then mesh push --behind", strings.Join(rest, ", "))
	}
	if len(r.backup.Included) > 0 {
		printf("images    %s: restored; mesh push --behind starts them", strings.Join(moduleNames(r.backup.Included), ", "))
	}
	served := map[string]bool{}
	for _, m := range slices.Concat(r.backup.Rebuilt, r.backup.Included) {
		isSnapshot := strings.HasPrefix(m.Repository, r.gitURLAtBackupTime()+upload.PathPrefix) // the database has those
		if rest, ok := strings.CutPrefix(m.Repository, r.gitURLAtBackupTime()+"/"); ok && rest != "mesh.git" && !isSnapshot {
			served[rest] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(served)) {
		printf("push      repository %s was hosted on the old machine: put a clone in %s (git clone --bare)",
			name, r.Layout().NodePath(layout.Repositories))
	}
	if others := slices.DeleteFunc(slices.Clone(r.backup.Nodes), func(name string) bool { return name == r.Node }); len(others) > 0 {
		if r.Address == r.backup.Address {
			printf("nodes     %s will reconnect automatically within two minutes", strings.Join(others, ", "))
		} else {
			printf("nodes     %s expect the mesh at %s, but it is now at %s: add the old address to this machine, "+
				"or rejoin each node (mesh node invite NODE --rejoin)",
				strings.Join(others, ", "), r.backup.Address, r.Address)
		}
	}
	if len(r.built) > 0 {
		printf("upgrade   the control plane runs this release; after the push, run mesh-genesis upgrade --dir %s --apply for the rest", r.Dir)
	}
	printf("secrets   repository credentials and incoming webhook secrets are not restored: set any that you use again")
	printf("data      module data on %s is not in the file: after the push, restore or adopt it for each module, and push again", r.Node)
}

// printOutcome prints each step of a recovery, and returns an error unless the lost modules are back.
func (r *restorer) printOutcome(ctx context.Context, run api.BackupRun) error {
	fmt.Fprintln(r.Out)
	for _, s := range run.Steps {
		fmt.Fprintf(r.Out, "%-9s %s\n", s.State, s.Description)
	}
	fmt.Fprintf(r.Out, "\nthe mesh is as of %s (backup %s); for a module that was launched later, run mesh backup restore MODULE\n",
		r.state.BackupTime.UTC().Format(time.RFC3339), r.state.AtTarget)
	r.printOperators(ctx)
	if run.State != api.RunSucceeded {
		return fmt.Errorf("%s; deferred steps continue by themselves, and the same command repeats the failed ones", run.Message)
	}
	if r.state.Rehearsal {
		r.printRehearsalOutcome()
		return nil
	}
	fmt.Fprintf(r.Out, "the lost modules are recovered, and backups go to %s again\n", r.options.From)
	if r.options.Workstation.Stage != "" {
		return nil
	}
	fmt.Fprintln(r.Out, "\nnext: delete the recovery key, and any file with the target's credentials, from this machine")
	if r.Address != r.state.OldAddress {
		fmt.Fprintf(r.Out, "      point your DNS records at %s\n      on each workstation, run: mesh setup USER@%[1]s\n", cmp.Or(r.PublicAddress, r.Address))
	}
	fmt.Fprintf(r.Out, "      export MESH_CONTEXT=%s\n", r.Layout().OperatorFile())
	return nil
}

func (r *restorer) printRehearsalOutcome() {
	fmt.Fprintf(r.Out, "the rehearsal runs without an outbound network, and only reads %s\n", r.options.From)
	if r.options.Workstation.Stage != "" {
		return
	}
	fmt.Fprintln(r.Out, "\nnext: delete the recovery key, and any file with the target's credentials, from this machine")
	fmt.Fprintf(r.Out, "      export MESH_CONTEXT=%s\n", r.Layout().OperatorFile())
	fmt.Fprintf(r.Out, "      when you have checked the modules: mesh-genesis uninstall --dir %s\n", r.Dir)
}

// printOperators warns that the restore has undone the revocations since the backup.
func (r *restorer) printOperators(ctx context.Context) {
	client := r.APIClient()
	defer client.Close()
	list, err := api.OperatorList.Do(ctx, client, api.None{})
	if err != nil {
		fmt.Fprintf(r.Out, "access    could not list who can sign in (run mesh operator ls): %v\n", err)
	} else {
		fmt.Fprintf(r.Out, "access    these operators can sign in: %s\n", strings.Join(activeOperators(list.Operators, time.Now()), ", "))
	}
	fmt.Fprintln(r.Out, "          their tokens, passwords and roles are the backup's: repeat any later mesh operator rm, token or revoke")
}

func activeOperators(operators []api.Operator, now time.Time) (names []string) {
	for _, o := range operators {
		if o.Name != api.InstallerOperator && (o.Expires.IsZero() || o.Expires.After(now)) {
			names = append(names, o.Name)
		}
	}
	return names
}

// printMissingArtifacts prints the imported images, pinned manifests, plugins and data that the mesh had before the backup
// but that were not restored.
func (r *restorer) printMissingArtifacts(ctx context.Context) error {
	client := r.APIClient()
	defer client.Close()
	if len(r.backup.Mappings) > 0 {
		now, err := api.ImageMappings.Do(ctx, client, api.None{})
		if err != nil {
			return err
		}
		for _, name := range r.backup.Mappings {
			if !slices.ContainsFunc(now.Mappings, func(m api.ImageMapping) bool { return m.Name == name }) {
				fmt.Fprintf(r.Out, "missing   the mapped image %s; before building, run: mesh registry import PATH %s\n", name, name)
			}
		}
	}
	check, err := api.SystemSelfCheck.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	for _, finding := range check.Findings {
		if finding.Check == reconcile.CheckMissingPin || finding.Check == checkMissingPlugin || finding.Check == checkIncompleteData {
			fmt.Fprintf(r.Out, "missing   %s: %s\n", finding.Message, finding.Fix)
		}
	}
	return nil
}

func moduleNames(modules []backupfile.Module) []string {
	out := make([]string, len(modules))
	for i, m := range modules {
		out[i] = m.Module
	}
	return out
}
