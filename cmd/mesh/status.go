package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/git/gitref"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func (a *app) statusCommand() *cobra.Command {
	var module moduleFlag
	var all bool
	command := &cobra.Command{
		Use:   "status [MODULE | NODE]",
		Short: "Show the state of the whole mesh, of a module's replicas or of a node",
		Long: "Show the state of the whole mesh, of a module's replicas or of a node.\n\n" +
			"A module is \"ok\" only while every replica serves the version that it should. It is \"failing\" while a\n" +
			"replica is unhealthy or keeps crashing, \"unknown\" while one of its nodes is unreachable, \"degraded\" if\n" +
			"a replica has no node or a scheduled job fails, \"blocked\" while it is held back, \"pending\" until a\n" +
			"change has reached all its nodes, and \"idle\" if it has none. A replica is:\n\n" +
			"    ready        reported healthy, possibly in the previous version\n" +
			"    starting     deployed, but has not passed its health check yet\n" +
			"    failing      crashing, unhealthy or unable to start\n" +
			"    pending      assigned to the node, but not deployed\n" +
			"    unreachable  on a node that has not reported for 35 seconds; it may still be serving\n" +
			"    unplaced     without a node that fits\n" +
			"    delayed      waiting for its start time\n" +
			"    stopped      stopped by an operator",
		Example: "  mesh status\n  mesh status shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := module.checkArgs(args); err != nil {
				return err
			}
			if len(args) == 0 {
				return callAndPrint(a, cmd, api.SystemStatus, api.None{}, func(status api.Status) { a.printStatus(status, all) })
			}
			if all {
				return usageError("--all applies to the whole mesh: omit %s", args[0])
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return module.dispatch(ctx, client, args[0],
					func() error { return printCall(ctx, a, client, api.NodeShow, api.NodeRef{Node: args[0]}, a.printNode) },
					func() error { return a.showModuleStatus(ctx, client, args[0]) })
			})
		},
	}
	module.addTo(command)
	command.Flags().BoolVar(&all, "all", false, "also list the unused modules that came with Mesh, as JSON output always does")
	return command
}

func (a *app) printStatus(status api.Status, all bool) {
	fmt.Fprintf(a.stdout, "mesh %s, version %s, %d in the build queue\n\n", status.Mesh, shortHashes(status.Version), status.Queue)
	a.warnIfCatalogueDown(status.Catalogue)
	a.printNodes(status.Nodes, false)
	fmt.Fprintln(a.stdout)
	rows := make([][]string, 0, len(status.Modules))
	parts := splitStatusByModule(status)
	for _, m := range status.Modules {
		part := parts[m.Module]
		health := healthOf(part, m)
		if health.Unused && !all {
			continue
		}
		ready := formatReady(replicasOf(part, m.Module))
		commit := shortCommit(m.BuiltFrom, status.Commits[m.BuiltFrom])
		if serving := health.Deployed; serving != nil && serving.Manifest != m.Digest {
			m.Digest = serving.Manifest
			commit = shortCommit(serving.Commit.Hash, serving.Commit)
		} else if pin := commonPin(m, part.Nodes); serving == nil && pin != nil && pin.At != m.Digest {
			pinned := status.PinnedCommits[pin.At]
			m.Digest = pin.At
			commit = shortCommit(pinned.Hash, pinned)
		}
		rows = append(rows, []string{m.Module, health.State, ready, shortID(m.Digest), commit, formatNodeNames(m.Nodes), healthNote(health)})
	}
	printTable(a.stdout, "no modules", []string{"MODULE", "STATE", "READY", "MANIFEST", "COMMIT", "NODES", "NOTE"}, rows)
	if hidden := len(status.Modules) - len(rows); hidden > 0 {
		fmt.Fprintf(a.stdout, "unused modules that came with Mesh: %d; mesh status --all lists them\n", hidden)
	}
	fmt.Fprintln(a.stdout)
	a.printRepositories(status.Repositories)
	a.printMeshJSONDifferences(status.State)
	a.printWebhookCounts("\nwebhooks that match no watched repository:", status.Notices)
	fmt.Fprintln(a.stdout)
	if status.Limited {
		fmt.Fprintln(a.stdout, "builders, and anything else outside your role, are not shown")
		return
	}
	a.printBuilders(status.Builders)
}

// splitStatusByModule returns each module's nodes, replicas and health, so that a module need not search those of the whole mesh.
func splitStatusByModule(status api.Status) map[string]api.Status {
	parts := map[string]api.Status{}
	for i, replicas := range status.Replicas {
		parts[replicas.Module] = api.Status{Replicas: status.Replicas[i : i+1]}
	}
	for i, health := range status.Health {
		part := parts[health.Module]
		part.Health = status.Health[i : i+1]
		parts[health.Module] = part
	}
	for _, node := range status.Nodes {
		for _, on := range node.Modules {
			part := parts[on.Module]
			part.Nodes = append(part.Nodes, node)
			parts[on.Module] = part
		}
	}
	return parts
}

// formatNodeNames lists a module's nodes. It shortens a long list, which would widen every row of the table.
func formatNodeNames(nodes []string) string {
	const shown = 8
	return orDash(shortlist.Join(nodes, ",", shown))
}

// commonPin returns the pin that all of a module's nodes have, or nil.
func commonPin(m api.ModuleStatus, nodes []api.Node) *api.Pin {
	for _, node := range nodes {
		if on := node.On(m.Module); on != nil && on.Pin != nil && len(nodesWithPin(nodes, m.Module, *on.Pin)) == len(m.Nodes) {
			return on.Pin
		}
	}
	return nil
}

func nodesWithPin(nodes []api.Node, module string, pin api.Pin) (names []string) {
	for _, node := range nodes {
		if on := node.On(module); on != nil && on.Pin != nil && *on.Pin == pin {
			names = append(names, node.Name)
		}
	}
	return names
}

// printNodes prints a table of nodes.
func (a *app) printNodes(nodes []api.Node, showHostVersion bool) {
	columns := []string{"NODE", "ADDRESS", "STATE", "APPLIED", "PUSHED", "MODULES", "LAST REPORT", "NOTE"}
	if showHostVersion {
		columns = slices.Insert(columns, len(columns)-1, "HOST")
	}
	rows := make([][]string, 0, len(nodes))
	for _, n := range nodes {
		note := n.Cause
		if note == "" || n.Clones != nil {
			note = joinReasons(n.Reasons)
		}
		row := []string{n.Name, describeAddress(n.Address, n.PublicAddress, n.Remote), n.State, strconv.FormatInt(n.Applied, 10), strconv.FormatInt(n.Pushed, 10),
			strconv.Itoa(len(n.Modules)), timeAgo(n.LastReport), firstLine(note)}
		if showHostVersion {
			row = slices.Insert(row, len(row)-1, orDash(shortHashes(n.Host)))
		}
		rows = append(rows, row)
	}
	printTable(a.stdout, "no nodes", columns, rows)
}

func (a *app) printRepositories(repositories []api.Repository) {
	rows := make([][]string, 0, len(repositories))
	for _, r := range repositories {
		ref := r.Ref
		if ref == "" {
			ref = "HEAD"
		}
		if gitref.Version(r.Ref, r.HeadRef) != nil {
			ref += " (" + strings.TrimPrefix(r.HeadRef, "refs/tags/") + ")"
		}
		message := shortHashes(launch.RepositoryMessage(r))
		rows = append(rows, []string{r.URL, ref, r.State, shortID(r.Commit), strconv.Itoa(r.Modules), timeAgo(r.LastSuccess), message})
	}
	printTable(a.stdout, "no repositories; add one with mesh repo add URL",
		[]string{"REPOSITORY", "REF", "STATE", "COMMIT", "MODULES", "READ", "NOTE"}, rows)
}

func (a *app) printBuilders(builders []api.Builder) {
	rows := make([][]string, 0, len(builders))
	for _, b := range builders {
		state := "disconnected"
		if b.Connected {
			state = "connected"
		}
		rows = append(rows, []string{b.Node, b.Account, state, timeAgo(b.LastBuild)})
	}
	printTable(a.stdout, "no builders; add one with mesh builder issue --node NODE and mesh assign builder --node NODE",
		[]string{"BUILDER NODE", "ACCOUNT", "STATE", "LAST BUILD"}, rows)
}

func (a *app) behindCommand() *cobra.Command {
	var exitCode bool
	command := &cobra.Command{
		Use:     "behind",
		Short:   "List the modules that need a build and the nodes that need a push",
		Example: "  mesh behind\n  mesh behind --exit-code -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := a.pollRepositories(ctx, client, io.Discard); err != nil { // the result names the unread repositories
					return err
				}
				behind, err := api.ModuleBehind.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				if err := a.printResult(behind, func() { a.printOutOfDateModulesAndNodes(behind) }); err != nil {
					return err
				}
				switch {
				case exitCode && (len(behind.Modules)+len(behind.Nodes) > 0 || differsFromMeshJSON(behind.State)):
					return silentExit(exitBehind)
				case exitCode && behind.Catalogue.State != api.CatalogueOK:
					return silentExit(exitBlocked)
				}
				return nil
			})
		},
	}
	command.Flags().BoolVar(&exitCode, "exit-code", false,
		"exit with code 3 if anything is out of date, or with code 5 if the catalogue is not polling repositories")
	return command
}

func (a *app) printOutOfDateModulesAndNodes(behind api.BehindOut) {
	defer a.printNewerImages(behind.Updatable)
	defer a.printSourceProblems(behind)
	defer a.printMeshJSONDifferences(behind.State)
	a.warnIfCatalogueDown(behind.Catalogue)
	a.printUnreadRepositories(behind.Unread)
	if len(behind.Modules)+len(behind.Nodes) == 0 {
		switch {
		case behind.Catalogue.State != api.CatalogueOK:
			fmt.Fprintln(a.stdout, "nothing is known to be behind")
		case differsFromMeshJSON(behind.State):
			fmt.Fprintln(a.stdout, "no module and no node is behind")
		default:
			fmt.Fprintln(a.stdout, "nothing is behind")
		}
		return
	}
	rows := make([][]string, 0, len(behind.Modules))
	for _, m := range behind.Modules {
		rows = append(rows, []string{m.Module, shortID(m.Commit), shortID(m.BuiltFrom), joinReasons(m.Reasons)})
	}
	printTable(a.stdout, "no module needs a build", []string{"MODULE", "SOURCE", "BUILT FROM", "WHY"}, rows)
	fmt.Fprintln(a.stdout)
	rows = make([][]string, 0, len(behind.Nodes))
	for _, n := range behind.Nodes {
		rows = append(rows, []string{n.Node, joinReasons(n.Reasons)})
	}
	printTable(a.stdout, "no node is behind", []string{"NODE", "WHY"}, rows)
	if len(behind.Nodes) > 0 {
		fmt.Fprintln(a.stderr, "mesh plan NODE shows what a push would change or hold back, and mesh push --behind sends it")
	}
}

func (a *app) printNewerImages(modules []api.ModuleStatus) {
	for _, m := range modules {
		fmt.Fprintln(a.stdout, m.DescribeNewerImages())
	}
}

// warnIfCatalogueDown prints a warning if the catalogue is not polling repositories.
func (a *app) warnIfCatalogueDown(c api.Catalogue) {
	if c.State != api.CatalogueOK {
		fmt.Fprintf(a.stderr, "catalogue %s: %s\n", c.State, c.Message)
	}
}

// printSourceProblems prints the errors of each module.json that is not built, because the list of modules that need a
// build omits them.
func (a *app) printSourceProblems(behind api.BehindOut) {
	for _, m := range behind.Contested {
		fmt.Fprintf(a.stderr, "warning: another module named %s is ignored: %s\n", m.Module, firstLine(m.Error))
	}
	for _, m := range behind.Broken {
		fmt.Fprintf(a.stderr, "%s is %s: %s\n", m.Module, m.State, firstLine(m.Error))
	}
}

func (a *app) whyCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "why MODULE [NODE]",
		Short:   "Explain a module's current state and suggest the next step",
		Example: "  mesh why shop n1",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.WhyIn{Module: args[0]}
			if len(args) == 2 {
				in.Node = args[1]
			}
			return callAndPrint(a, cmd, api.ModuleWhy, in, a.printWhy)
		},
	}
}

func (a *app) printWhy(why api.WhyOut) {
	var printed []string // outputs
	if health := why.Health; health != nil {
		fmt.Fprintf(a.stdout, "%s: %s\n", health.Module, health.State)
		a.printExplanation(*health)
		fmt.Fprintln(a.stdout)
		if health.Problem != nil {
			printed = append(printed, health.Problem.Fault.Output)
		}
	}
	rows := make([][]string, 0, len(why.Facts))
	for _, fact := range why.Facts {
		mark, details := "", shortHashes(fact.Message)
		if !fact.OK {
			mark = "!"
		}
		if output := fact.Fault.Output; !slices.Contains(printed, output) {
			details, printed = schema.JoinOutput(details, output), append(printed, output)
		}
		rows = append(rows, []string{fact.Fact, mark, timeAgoOrDash(fact.At), details})
	}
	printTable(a.stdout, "nothing is known", []string{"FACT", "", "WHEN", "DETAILS"}, rows)
	if why.Next != "" {
		fmt.Fprintln(a.stdout, "\nnext: "+why.Next)
	}
}

func (a *app) doctorCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "doctor",
		Short:   "Check the control plane and the modules for problems, and suggest fixes",
		Example: "  mesh doctor",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				check, err := api.SystemSelfCheck.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				err = a.printResult(check, func() { a.printFindings(check.Findings) })
				if err == nil && !check.OK {
					return silentExit(exitFailed)
				}
				return err
			})
		},
	}
}

// printFindings prints each finding on several lines, because a table would push the fix off the screen.
func (a *app) printFindings(findings []api.Finding) {
	if len(findings) == 0 {
		fmt.Fprintln(a.stdout, "nothing is wrong")
	}
	for _, f := range sortBySeverity(findings) {
		fmt.Fprintf(a.stdout, "%-8s %s\n         %s\n", f.Severity, f.Check, strings.ReplaceAll(shortHashes(f.Message), "\n", "\n         "))
		if f.Fix != "" {
			fmt.Fprintf(a.stdout, "         fix: %s\n", f.Fix)
		}
	}
}

func sortBySeverity(findings []api.Finding) []api.Finding {
	order := []string{"error", "warning", "info"}
	return slices.SortedStableFunc(slices.Values(findings), func(a, b api.Finding) int {
		return slices.Index(order, a.Severity) - slices.Index(order, b.Severity)
	})
}

// versionTimeout bounds how long `mesh version` waits for a controller.
const versionTimeout = 5 * time.Second

// versionOutput is the JSON output of the version command.
type versionOutput struct {
	Program    string           `json:"program"`
	Controller *api.VersionInfo `json:"controller,omitempty"` // nil if no controller is configured or reachable
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the client and controller versions",
		Example: "  mesh version",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			output := versionOutput{Program: version}
			var err error
			if client, clientErr := a.newClient(cmd.Context()); clientErr == nil { // without a context file, print only the client version
				defer client.Close()
				ctx, cancel := context.WithTimeout(cmd.Context(), min(a.timeout, versionTimeout))
				defer cancel()
				var info api.VersionInfo
				if info, err = api.SystemVersion.Do(ctx, client, api.None{}); err == nil {
					output.Controller = &info
				}
			}
			return errors.Join(a.printResult(output, func() {
				fmt.Fprintln(a.stdout, "mesh "+output.Program)
				if output.Controller != nil {
					fmt.Fprintf(a.stdout, "controller %s of mesh %s\n", shortHashes(output.Controller.Version), output.Controller.Mesh)
				}
			}), err)
		},
	}
}
