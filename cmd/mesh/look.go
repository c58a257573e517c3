package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) statusCommand() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "The mesh at a glance", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return answered(a, cmd, api.SystemStatus, api.None{}, a.printStatus)
		},
	}
}

func (a *app) printStatus(status api.Status) {
	fmt.Fprintf(a.stdout, "mesh %s, version %s, %d in the build queue\n\n", status.Mesh, shortHashes(status.Version), status.Queue)
	a.warnOfCatalogue(status.Catalogue)
	a.printNodes(status.Nodes, false)
	fmt.Fprintln(a.stdout)
	rows := make([][]string, 0, len(status.Modules))
	for _, m := range status.Modules {
		state, note := moduleState(m, status.Nodes)
		rows = append(rows, []string{m.Module, state, short(m.Digest), short(m.BuiltFrom), orDash(strings.Join(m.Nodes, ",")), note})
	}
	table(a.stdout, "no modules", []string{"MODULE", "STATE", "MANIFEST", "COMMIT", "NODES", "NOTE"}, rows)
	fmt.Fprintln(a.stdout)
	a.printRepositories(status.Repositories)
	a.printWatched(status.State)
	a.printNotices("\nnotices of no watched repository:", status.Notices)
	fmt.Fprintln(a.stdout)
	a.printBuilders(status.Builders)
}

// moduleState is the one word for a module, and why. One that is built from its newest source is
// ok only if all its nodes report that they run it.
func moduleState(m api.ModuleStatus, nodes []api.Node) (state, note string) {
	switch {
	case m.Error != "":
		return m.State, firstLine(m.Error)
	case len(m.Reasons) > 0:
		return m.State, because(m.Reasons)
	case m.State != "ok":
		return m.State, orDash(m.Suspended)
	}
	state, note = m.State, "-"
	for _, node := range nodes {
		for _, on := range node.Modules {
			switch {
			case on.Module != m.Module:
			case on.State == api.NodeModuleFailing:
				return on.State, "does not work on " + node.Name + "; mesh node show " + node.Name
			case api.ApplyFailed(on.Outcome), on.Running != on.Told && api.ApplyFailed(node.State):
				return cmp.Or(on.Outcome, node.State), "the last push failed on " + node.Name + "; mesh why " + m.Module + " " + node.Name
			case on.State == api.NodeModuleBlocked:
				state, note = on.State, "held back from "+node.Name+": "+api.Messages(on.Blocked)
			case state != "ok":
			case node.State == api.NodeSilent || node.State == api.NodeNeverHeard || node.State == api.NodeCloned:
				state, note = "unknown", node.Name+" is "+node.State+"; mesh node show "+node.Name
			case on.Told != on.Declared:
				state, note = api.NodeModulePending, "not pushed to "+node.Name+" yet; mesh push "+node.Name
			case on.Outcome != "" || on.Running != on.Told:
				state, note = api.NodeModulePending, "pushed to "+node.Name+", not applied yet"
			case on.Pin != nil:
				note = "on " + node.Name + " " + on.Pin.String()
			}
		}
	}
	return state, note
}

// printNodes also says, when asked to, which host runs on each.
func (a *app) printNodes(nodes []api.Node, hosts bool) {
	columns := []string{"NODE", "ADDRESS", "STATE", "APPLIED", "PUSHED", "MODULES", "HEARD", "NOTE"}
	if hosts {
		columns = slices.Insert(columns, len(columns)-1, "HOST")
	}
	rows := make([][]string, 0, len(nodes))
	for _, n := range nodes {
		note := n.Cause
		if note == "" || n.Clones != nil {
			note = because(n.Reasons)
		}
		row := []string{n.Name, n.Address, n.State, strconv.FormatInt(n.Applied, 10), strconv.FormatInt(n.Pushed, 10),
			strconv.Itoa(len(n.Modules)), ago(n.LastReport), firstLine(note)}
		if hosts {
			row = slices.Insert(row, len(row)-1, orDash(shortHashes(n.Host)))
		}
		rows = append(rows, row)
	}
	table(a.stdout, "no nodes", columns, rows)
}

func (a *app) printRepositories(repositories []api.Repository) {
	rows := make([][]string, 0, len(repositories))
	for _, r := range repositories {
		ref := r.Ref
		if ref == "" {
			ref = "HEAD"
		}
		rows = append(rows, []string{r.URL, ref, r.State, short(r.Commit), strconv.Itoa(r.Modules), ago(r.LastSuccess), saidOf(r)})
	}
	table(a.stdout, "no repositories; add one with mesh repo add URL",
		[]string{"REPOSITORY", "REF", "STATE", "COMMIT", "MODULES", "READ", "NOTE"}, rows)
}

// saidOf is the message of a repository beside its address, which begins most of them.
func saidOf(r api.Repository) string {
	return orDash(strings.TrimPrefix(firstLine(r.Message), r.URL+": "))
}

func (a *app) printBuilders(builders []api.Builder) {
	rows := make([][]string, 0, len(builders))
	for _, b := range builders {
		state := "not connected"
		if b.Connected {
			state = "taking work"
		}
		rows = append(rows, []string{b.Node, b.Account, state, ago(b.LastBuild)})
	}
	table(a.stdout, "no builders; make one with mesh builder issue --node NODE and mesh assign builder --node NODE",
		[]string{"BUILDER ON", "ACCOUNT", "STATE", "LAST BUILD"}, rows)
}

func (a *app) behindCommand() *cobra.Command {
	var exitCode bool
	command := &cobra.Command{
		Use: "behind", Short: "Which modules and nodes are behind, and why", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				behind, err := api.ModuleBehind.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				if err := a.show(behind, func() { a.printBehind(behind) }); err != nil {
					return err
				}
				if len(behind.Modules) == 0 && behind.Catalogue.State == api.CatalogueOK {
					a.sayWhenLooked()
				}
				switch {
				case exitCode && (len(behind.Modules)+len(behind.Nodes) > 0 || differs(behind.State)):
					return said(exitBehind)
				case exitCode && behind.Catalogue.State != api.CatalogueOK:
					return said(exitBlocked)
				}
				return nil
			})
		},
	}
	command.Flags().BoolVar(&exitCode, "exit-code", false, "exit 3 when anything is behind, 5 when nobody looks at the repositories")
	return command
}

func (a *app) printBehind(behind api.BehindOut) {
	defer a.printBroken(behind.Broken)
	defer a.printWatched(behind.State)
	a.warnOfCatalogue(behind.Catalogue)
	for _, r := range behind.Unread {
		read := "last read " + ago(r.LastSuccess)
		if r.LastSuccess.IsZero() {
			read = "never read"
		}
		fmt.Fprintf(a.stderr, "%s is %s, %s: %s\n", r.URL, r.State, read, saidOf(r))
	}
	if len(behind.Modules)+len(behind.Nodes) == 0 {
		switch {
		case behind.Catalogue.State != api.CatalogueOK:
			fmt.Fprintln(a.stdout, "nothing is known to be behind")
		case differs(behind.State):
			fmt.Fprintln(a.stdout, "no module and no node is behind")
		default:
			fmt.Fprintln(a.stdout, "nothing is behind")
		}
		return
	}
	rows := make([][]string, 0, len(behind.Modules))
	for _, m := range behind.Modules {
		rows = append(rows, []string{m.Module, short(m.Commit), short(m.BuiltFrom), because(m.Reasons)})
	}
	table(a.stdout, "no module is behind", []string{"MODULE", "SOURCE", "BUILT FROM", "WHY"}, rows)
	fmt.Fprintln(a.stdout)
	rows = make([][]string, 0, len(behind.Nodes))
	for _, n := range behind.Nodes {
		rows = append(rows, []string{n.Node, because(n.Reasons)})
	}
	table(a.stdout, "no node is behind", []string{"NODE", "WHY"}, rows)
}

// warnOfCatalogue says that nobody looks at the repositories, where that is so.
func (a *app) warnOfCatalogue(c api.Catalogue) {
	if c.State != api.CatalogueOK {
		fmt.Fprintf(a.stderr, "catalogue %s: %s\n", c.State, c.Message)
	}
}

// printBroken names what cannot be behind, because its source cannot be built as it stands.
func (a *app) printBroken(broken []api.ModuleStatus) {
	for _, m := range broken {
		fmt.Fprintf(a.stderr, "%s is %s: %s\n", m.Module, m.State, firstLine(m.Error))
	}
}

func (a *app) whyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "why MODULE [NODE]", Short: "The facts that make a module what it is, and what comes next", Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.WhyIn{Module: args[0]}
			if len(args) == 2 {
				in.Node = args[1]
			}
			return answered(a, cmd, api.ModuleWhy, in, func(why api.WhyOut) {
				rows := make([][]string, 0, len(why.Facts))
				for _, fact := range why.Facts {
					mark := ""
					if !fact.OK {
						mark = "!"
					}
					rows = append(rows, []string{fact.Fact, mark, since(fact.At), shortHashes(fact.Message)})
				}
				table(a.stdout, "nothing is known", []string{"FACT", "", "WHEN", "WHAT"}, rows)
				if why.Next != "" {
					fmt.Fprintln(a.stdout, "\nnext: "+why.Next)
				}
			})
		},
	}
}

func (a *app) doctorCommand() *cobra.Command {
	return &cobra.Command{
		Use: "doctor", Short: "What every part of the control plane finds wrong with itself", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				check, err := api.SystemSelfCheck.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				err = a.show(check, func() { a.printFindings(check.Findings) })
				if err == nil && !check.OK {
					return said(exitFailed)
				}
				return err
			})
		},
	}
}

// printFindings gives each finding lines of its own: in a table, what to do would stand far to the
// right of a screen.
func (a *app) printFindings(findings []api.Finding) {
	if len(findings) == 0 {
		fmt.Fprintln(a.stdout, "nothing is wrong")
	}
	for _, f := range worstFirst(findings) {
		fmt.Fprintf(a.stdout, "%-8s %s\n         %s\n", f.Severity, f.Check, strings.ReplaceAll(shortHashes(f.Message), "\n", "\n         "))
		if f.Fix != "" {
			fmt.Fprintf(a.stdout, "         fix: %s\n", f.Fix)
		}
	}
}

func worstFirst(findings []api.Finding) []api.Finding {
	order := []string{"error", "warning", "info"}
	return slices.SortedStableFunc(slices.Values(findings), func(a, b api.Finding) int {
		return slices.Index(order, a.Severity) - slices.Index(order, b.Severity)
	})
}

// versionWait bounds how long `mesh version` waits for a controller.
const versionWait = 5 * time.Second

// versions is what version prints as JSON.
type versions struct {
	Program    string           `json:"program"`
	Controller *api.VersionInfo `json:"controller,omitempty"` // where one is known and answers
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "The version of this program, and of the controller if one is known", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			answer := versions{Program: version}
			var err error
			if client, noContext := a.client(cmd.Context()); noContext == nil { // else there is no controller to ask
				defer client.Close()
				ctx, cancel := context.WithTimeout(cmd.Context(), min(a.timeout, versionWait))
				defer cancel()
				var info api.VersionInfo
				if info, err = api.SystemVersion.Do(ctx, client, api.None{}); err == nil {
					answer.Controller = &info
				}
			}
			return errors.Join(a.show(answer, func() {
				fmt.Fprintln(a.stdout, "mesh "+answer.Program)
				if answer.Controller != nil {
					fmt.Fprintf(a.stdout, "controller %s of mesh %s\n", shortHashes(answer.Controller.Version), answer.Controller.Mesh)
				}
			}), err)
		},
	}
}
