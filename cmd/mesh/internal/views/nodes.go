// Package views prints the tables of nodes, modules and repositories that several groups of commands show.
package views

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// describePinAndBlockers explains why a node does not get a module's newest manifest.
func describePinAndBlockers(m api.NodeModule) string {
	var notes []string
	if m.Pin != nil {
		notes = append(notes, m.Pin.String())
	}
	if len(m.Blocked) > 0 {
		notes = append(notes, "held back: "+api.Messages(m.Blocked))
	}
	return cli.OrDash(strings.Join(notes, "; "))
}

// PrintNode prints the details and modules of one node.
func PrintNode(a *cli.App, out api.NodeShowOut) {
	PrintNodes(a, []api.Node{out.Node}, true)
	fmt.Fprintf(a.Stdout, "\nlabels        %s\ncapabilities  %s\n\n",
		cli.OrDash(cli.FormatLabels(out.Node.Labels)), cli.OrDash(strings.Join(out.Node.Capabilities, " ")))
	rows := make([][]string, 0, len(out.Node.Modules))
	for _, m := range out.Node.Modules {
		rows = append(rows, []string{m.Module, m.State, cli.ShortID(m.Running), cli.ShortID(m.Declared), describePinAndBlockers(m)})
	}
	cli.PrintTable(a.Stdout, "no modules", []string{"MODULE", "STATE", "RUNNING", "DECLARED", "NOTE"}, rows)
	fmt.Fprintln(a.Stdout)
	rows = make([][]string, 0, len(out.Resources))
	outputs := map[string]string{}
	for _, f := range out.Faults {
		outputs[f.Resource] = f.Fault.Output
	}
	for _, r := range out.Resources {
		note := cli.FirstLine(schema.JoinOutput(r.Message, outputs[r.ID]))
		rows = append(rows, []string{r.ID, r.Type, r.Phase, strconv.Itoa(r.Restarts), cli.TimeAgoOrDash(r.Since), cli.OrDash(note)})
	}
	cli.PrintTable(a.Stdout, "no resources reported", []string{"RESOURCE", "TYPE", "PHASE", "RESTARTS", "SINCE", "NOTE"}, rows)
}

// PrintNodes prints a table of nodes.
func PrintNodes(a *cli.App, nodes []api.Node, showHostVersion bool) {
	columns := []string{"NODE", "ADDRESS", "STATE", "APPLIED", "PUSHED", "MODULES", "LAST REPORT", "NOTE"}
	if showHostVersion {
		columns = slices.Insert(columns, len(columns)-1, "HOST")
	}
	rows := make([][]string, 0, len(nodes))
	for _, n := range nodes {
		note := n.Cause
		if note == "" || n.Clones != nil {
			note = cli.JoinReasons(n.Reasons)
		}
		row := []string{n.Name, DescribeAddress(n.Address, n.PublicAddress, n.Remote), n.State, strconv.FormatInt(n.Applied, 10), strconv.FormatInt(n.Pushed, 10),
			strconv.Itoa(len(n.Modules)), cli.TimeAgo(n.LastReport), cli.FirstLine(note)}
		if showHostVersion {
			row = slices.Insert(row, len(row)-1, cli.OrDash(cmp.Or(n.HostRelease, cli.ShortHashes(n.Host))))
		}
		rows = append(rows, row)
	}
	cli.PrintTable(a.Stdout, "no nodes", columns, rows)
}

// PrintBuilders prints a table of builders.
func PrintBuilders(a *cli.App, builders []api.Builder) {
	rows := make([][]string, 0, len(builders))
	for _, b := range builders {
		state := "disconnected"
		if b.Connected {
			state = "connected"
		}
		rows = append(rows, []string{b.Node, b.Account, state, cli.TimeAgo(b.LastBuild)})
	}
	cli.PrintTable(a.Stdout, "no builders; add one with mesh builder issue --node NODE and mesh assign builder --node NODE",
		[]string{"BUILDER NODE", "ACCOUNT", "STATE", "LAST BUILD"}, rows)
}

// PrintHistory prints a table of a node's generations.
func PrintHistory(a *cli.App, generations []api.Generation) {
	rows := make([][]string, 0, len(generations))
	for _, g := range generations {
		var changes []string
		for _, change := range g.Changes {
			changes = append(changes, change.String())
		}
		if len(changes) == 0 {
			changes = []string{"configuration"}
		}
		note := cli.FirstLine(g.Cause)
		if g.RolledBackTo > 0 {
			note = strings.TrimPrefix(note+"; back to generation "+strconv.FormatInt(g.RolledBackTo, 10), "; ")
		}
		rows = append(rows, []string{
			strconv.FormatInt(g.Generation, 10), cli.TimeAgo(g.PushedAt), g.PushedBy, g.State, strings.Join(changes, "\n"), cli.OrDash(note),
		})
	}
	cli.PrintTable(a.Stdout, "nothing has been pushed to this node", []string{"GENERATION", "PUSHED", "BY", "STATE", "CHANGED", "NOTE"}, rows)
}

// DescribeAddress formats a node's local and public address.
func DescribeAddress(local, public string, remote bool) string {
	switch {
	case public != "" && remote:
		return local + " (remote, public " + public + ")"
	case public != "":
		return local + " (public " + public + ")"
	case remote:
		return local + " (remote)"
	}
	return local
}
