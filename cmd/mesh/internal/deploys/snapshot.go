package deploys

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch/snapshot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// shipDirectory uploads the working directory's project, if that is the module and the module comes from a snapshot. Otherwise it
// returns the zero value. Without --replace, it refuses a directory that lacks deployed work. With --commit, it uploads only
// a checkout of that commit.
func shipDirectory(ctx context.Context, a *cli.App, client *apiclient.Client, module string, options DeployOptions) (none api.Snapshot, _ error) {
	stored, err := api.SnapshotShow.Do(ctx, client, api.ModuleRef{Module: module})
	if api.HasCode(err, api.CodeForbidden) {
		return none, nil // the deploy ends with unshippedNote
	}
	newest := stored.Newest
	if newest.Digest == "" {
		return none, err
	}
	local, err := cmdline.FindLocalModule()
	if err != nil { // it may be this module's
		return none, &cli.ExitError{Code: cli.ExitFailed, Message: "this project's module.json is invalid; nothing was deployed", Hints: []string{"mesh module check"}}
	}
	commit := options.Request.Commit
	if local.Name != module && commit != "" {
		return none, nil
	}
	if local.Name == "" && newest.Checkout != nil && snapshot.HasChangedSince(ctx, ".", newest.Checkout.Head) {
		return none, &cli.ExitError{Code: cli.ExitFailed, Message: "this checkout of " + module + " has changes, but no module.json; nothing was deployed", Hints: []string{
			"deploy from the directory that has module.json, and commit that file", "to deploy the last build instead: mesh deploy " + module + " --no-build",
		}}
	}
	if local.Name != module {
		fmt.Fprintf(a.Stderr, "note: this deploys the snapshot that %s uploaded %s; run it in the project's directory to upload that\n",
			newest.By, cli.TimeAgo(newest.Stored))
		return none, nil
	}
	launcher := a.Launcher(client)
	files, err := packDirectory(ctx, a, filepath.Dir(local.File))
	if err != nil {
		return none, err
	}
	switch {
	case commit == "":
	case files.Checkout.Head != commit:
		return none, nil // the controller refuses it, unless it is the snapshot's own hash
	case files.Checkout.Dirty:
		return none, &cli.ExitError{
			Code: cli.ExitFailed, Message: module + " comes from snapshots, and this directory has uncommitted edits; nothing was deployed",
			Hints: []string{"commit or stash the edits, or leave out --commit to deploy them too"},
		}
	}
	noteEditedEnvFile(ctx, a, client, local, newest.Stored)
	switch loss, err := launcher.FindLoss(ctx, files, stored); {
	case err != nil:
		return none, err
	case loss.Work != "" && !options.Replace:
		return none, &cli.ExitError{Code: cli.ExitFailed, Message: "this directory lacks " + loss.Work + "; nothing was deployed", Hints: []string{
			loss.Remedy, "to drop that work instead: " + options.Command + " --replace",
		}}
	case loss.Work != "":
		fmt.Fprintln(a.Stderr, "warning: this drops "+loss.Work)
	}
	// The origin stays that of the launch, because earlier releases of this command upload only from there.
	uploaded, err := launcher.PutSnapshot(ctx, module, newest.Origin, files)
	if api.HasCode(err, api.CodeForbidden) && files.Digest() == newest.Digest {
		return newest, nil
	}
	return uploaded, err
}

// packDirectory prepares a snapshot, and names the local files that it will not ship.
func packDirectory(ctx context.Context, a *cli.App, dir string) (*snapshot.Snapshot, error) {
	files, err := snapshot.List(ctx, dir, a.ContextFile(a.ContextPath))
	if err != nil {
		return nil, err
	}
	if err := files.Prepare(ctx); err != nil {
		return nil, err
	}
	for _, note := range files.Notes {
		fmt.Fprintln(a.Stderr, "note: "+note)
	}
	return files, nil
}

// unshippedNote returns the last line of a deploy that uploaded nothing, if the working directory has another version of the
// module than the commit that serves. Otherwise it returns "".
func unshippedNote(ctx context.Context, a *cli.App, module string, served api.Commit) string {
	local, _ := cmdline.FindLocalModule() // an invalid file names no module
	if local.Name != module {
		return ""
	}
	difference, err := snapshot.Difference(ctx, filepath.Dir(local.File), a.ContextFile(a.ContextPath), served)
	if err != nil {
		difference = "cannot be compared with it: " + err.Error()
	}
	if difference == "" {
		return ""
	}
	return fmt.Sprintf("%s serves %s, not this directory, which %s", module, served.Label(), difference)
}
