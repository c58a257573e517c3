package loop

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/deploys"
	"github.com/mesh-control/mesh/cmd/mesh/internal/meshjson"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
)

const deployAllHelp = "With --all, deploy one commit of a repository, as a pipeline does: build its modules, apply its\n" +
	"mesh.json if that is the watched one, and push these modules and those that the file changes. The\n" +
	"commit must be in the history of the watched ref. A failed build holds back only its module, that\n" +
	"module's entries and the modules that require it. The exit code is 0 once the changed modules serve\n" +
	"the commit or a newer one. Pins, suspensions, rollbacks and earlier failures are warnings.\n\n"

// deployAllFlags holds the flags of `mesh deploy` that need --all.
type deployAllFlags struct {
	all     bool
	request api.DeployAllIn
}

var (
	flagsOnlyWithAll = []string{"repo", "prune", "no-push", "expect"}
	flagsAlsoWithAll = []string{"all", "commit", "retry", "soak", "no-backup", "logs", "cancel"}
)

func (f *deployAllFlags) addTo(command *cobra.Command) {
	flags := command.Flags()
	flags.BoolVar(&f.all, "all", false, "deploy all the modules and the mesh.json of the commit that --commit names")
	flags.StringVar(&f.request.Repository, "repo", "", "with --all, the `URL` of the repository (default: the one with the watched mesh.json, or the only one)")
	flags.BoolVar(&f.request.Prune, "prune", false, "with --all, also remove the entries that are missing from the lists of the mesh.json")
	flags.BoolVar(&f.request.NoPush, "no-push", false, "with --all, stop before the push, and print its plan and the command that sends it")
	flags.StringVar(&f.request.Expect, "expect", "", "with --all, push only if the plan still has this `hash` from --no-push; otherwise exit with 5")
}

// checkArguments refuses the arguments and flags that belong to the command's other form.
func (f *deployAllFlags) checkArguments(cmd *cobra.Command, args []string) error {
	if !f.all {
		if i := slices.IndexFunc(flagsOnlyWithAll, cmd.Flags().Changed); i >= 0 {
			return cli.UsageError("--%s requires --all", flagsOnlyWithAll[i])
		}
		return cobra.ExactArgs(1)(cmd, args)
	}
	var other string
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		if flag.Changed && !slices.Contains(flagsOnlyWithAll, flag.Name) && !slices.Contains(flagsAlsoWithAll, flag.Name) {
			other = flag.Name
		}
	})
	switch {
	case len(args) > 0:
		return cli.UsageError("--all cannot be combined with a module")
	case other != "":
		return cli.UsageError("--all cannot be combined with --%s", other)
	case cmd.Flags().Changed("cancel") && slices.ContainsFunc(flagsOnlyWithAll, cmd.Flags().Changed):
		return cli.UsageError("--all --cancel cancels the deploys of all repositories, and takes no other flag")
	case !cmd.Flags().Changed("commit") && !cmd.Flags().Changed("cancel"):
		return cli.UsageError("--all needs --commit, such as --commit HEAD")
	case cmd.Flags().Changed("expect") && !planHash.MatchString(f.request.Expect):
		return cli.UsageError("--expect %q: expected the 32 hex digits that --no-push prints", f.request.Expect)
	case f.request.NoPush && f.request.Expect != "":
		return cli.UsageError("--no-push cannot be combined with --expect")
	}
	return nil
}

func deployAll(ctx context.Context, a *cli.App, client *apiclient.Client, in api.DeployAllIn, options deploys.DeployOptions) error {
	if options.Cancel {
		return operations.CancelUnfinished(ctx, a, client, api.KindDeployAll, api.OperationListIn{Limit: 1000})
	}
	in.Commit = options.Request.Commit
	in.Retry = options.Request.Retry
	in.NoBackup = options.Request.NoBackup
	in.SoakSeconds = options.Request.SoakSeconds
	in.Review = !a.Yes
	op, err := operations.StartOperation(ctx, client, api.OperationDeployAll, in)
	if err != nil {
		return err
	}
	w := &commitWatcher{app: a.WithProgressOutput(), client: client, request: in, logs: options.Logs}
	w.Resume = "to finish it, run the command again; to cancel it: mesh deploy --all --cancel"
	w.OnChange = w.print
	if op, err = operations.WatchOperation(ctx, a, client, op, &w.OperationWatcher); err != nil {
		return err
	}
	if err := a.PrintResult(op, func() { printCommitResult(a, op, in) }); err != nil {
		return err
	}
	return operations.OperationError(op)
}

// commitWatcher prints the progress of `mesh deploy --all`, and answers the operation's questions.
type commitWatcher struct {
	operations.OperationWatcher
	app     *cli.App
	client  *apiclient.Client
	request api.DeployAllIn
	logs    bool

	builds   int    // the number printed
	applied  bool   // the applied changes have been printed
	answered string // the hash that was confirmed last
}

func (w *commitWatcher) print(ctx context.Context, op api.Operation) error {
	if len(op.Builds) > w.builds {
		round := op
		round.Builds = op.Builds[w.builds:]
		w.builds = len(op.Builds)
		if err := deploys.PrintDeployBuilds(ctx, w.app, w.client, round, w.logs); err != nil {
			return err
		}
	}
	hasApplied := op.Done() || op.Step == api.DeployRelease || op.Commit.Plan != nil || op.Applying
	if hasApplied && !w.applied && len(op.Commit.Applied) > 0 {
		w.applied = true
		fmt.Fprintln(w.app.Stdout, "applied from mesh.json:")
		for _, change := range op.Commit.Applied {
			meshjson.PrintStateChange(w.app, meshjson.StateMarks[change.Action], change)
		}
	}
	if len(op.Releases) > len(w.Releases) {
		w.Releases = append(w.Releases, api.Release{ID: op.Releases[0]})
		if _, err := pushes.FollowPush(ctx, w.app, w.client, op.Releases[0]); err != nil {
			return err
		}
	}
	switch {
	case op.State != api.OperationConfirming:
		return nil
	case op.Commit.Proposed != nil:
		return w.confirmMeshJSON(ctx, op)
	case w.answered == op.Commit.Plan.Hash:
		return nil
	}
	planview.PrintPlan(w.app, *op.Commit.Plan)
	if err := w.app.Confirm(ctx, "push this?"); err != nil {
		return err
	}
	return w.answer(ctx, api.OperationConfirmIn{ID: op.ID, Hash: op.Commit.Plan.Hash})
}

func (w *commitWatcher) confirmMeshJSON(ctx context.Context, op api.Operation) error {
	plan := *op.Commit.Proposed
	if w.answered == plan.Hash {
		return nil
	}
	if w.request.Review {
		meshjson.PrintMeshJSONChanges(w.app, plan, w.request.Prune)
	}
	values, err := meshjson.DecryptNeededValues(ctx, plan)
	if err != nil {
		return err
	}
	if err := w.app.Confirm(ctx, meshjson.ApplyQuestion(plan, w.request.Prune)); err != nil {
		return err
	}
	return w.answer(ctx, api.OperationConfirmIn{ID: op.ID, Hash: plan.Hash, Values: &values})
}

func (w *commitWatcher) answer(ctx context.Context, in api.OperationConfirmIn) error {
	w.answered = in.Hash
	return w.app.RetryWhileUnavailable(ctx, func() error {
		_, err := api.OperationConfirm.Do(ctx, w.client, in)
		return err
	})
}

// printCommitResult prints a line for each module that was released or does not serve the commit.
func printCommitResult(a *cli.App, op api.Operation, in api.DeployAllIn) {
	result := op.Commit
	commit := api.Commit{Hash: result.Hash}.Label()
	isStopped := in.NoPush && result.Plan != nil
	if isStopped {
		planview.PrintPlan(a, withoutHolds(*result.Plan))
	}
	for _, part := range result.Parts {
		isListed := slices.ContainsFunc(result.Unserved, func(m api.UnservedModule) bool { return m.Module == part.Module })
		if part.State == api.ReleaseSucceeded || !isListed {
			fmt.Fprintln(a.Stdout, releases.DescribeRelease(part.Release()))
		}
	}
	for _, m := range result.Unserved {
		line := fmt.Sprintf("%s does not serve %s: %s", m.Module, commit, cli.FirstLine(cli.ShortHashes(m.Message)))
		if !m.Failed {
			fmt.Fprintln(a.Stderr, "warning: "+line)
			continue
		}
		fmt.Fprintln(a.Stdout, line)
		if m.Remedy != "" {
			fmt.Fprintln(a.Stderr, "hint: "+m.Remedy)
		}
	}
	switch {
	case result.Newer != "":
		fmt.Fprintf(a.Stdout, "nothing was pushed: commit %s precedes %s, which was deployed before\n", commit, api.Commit{Hash: result.Newer}.Label())
	case isStopped:
		if len(result.Applied) > 0 {
			fmt.Fprintln(a.Stdout, "mesh.json is applied, so its changes to access, policies, webhooks and passwords are in effect already")
		}
		fmt.Fprintln(a.Stdout, "nothing was pushed; to push exactly this plan:\n    "+approvalCommand(in, result.Plan.Hash))
	case op.Error == nil:
		fmt.Fprintf(a.Stdout, "commit %s is deployed\n", commit)
	}
}

// withoutHolds returns a plan without the modules that it holds back, which the result lists.
func withoutHolds(plan api.PlanOut) api.PlanOut {
	plan.Nodes = slices.Clone(plan.Nodes)
	for i := range plan.Nodes {
		plan.Nodes[i].Blocked = nil
	}
	return plan
}

func approvalCommand(in api.DeployAllIn, hash string) string {
	line := "mesh deploy --all --commit " + in.Commit
	if in.Repository != "" {
		line += " --repo " + compose.QuoteGrant(in.Repository)
	}
	if in.Retry {
		line += " --retry"
	}
	if in.NoBackup {
		line += " --no-backup"
	}
	if in.SoakSeconds != nil {
		line += fmt.Sprintf(" --soak %ds", *in.SoakSeconds)
	}
	return line + " --expect " + hash + " -y"
}
