package inspect

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

func graphCommand(a *cli.App) *cobra.Command {
	var in api.GraphIn
	command := &cobra.Command{
		Use:   "graph [MODULE]",
		Short: "Show the module dependency graph",
		Long: "Show each module's requirements and their providers. With MODULE, show only its dependencies, or\n" +
			"with --dependents the modules that depend on it.",
		Example:     "  mesh graph shop\n  mesh graph postgres --dependents -o mermaid",
		Args:        cobra.MaximumNArgs(1),
		Annotations: map[string]string{cli.OutputFormatsAnnotation: "text dot mermaid json"},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				in.Module = args[0]
			}
			if in.Dependents && in.Module == "" {
				return cli.UsageError("--dependents requires a module: mesh graph MODULE --dependents")
			}
			return cli.CallAndPrint(a, cmd, api.ModuleGraph, in, func(graph api.GraphOut) {
				switch a.Output {
				case "dot":
					printDot(a, graph)
				case "mermaid":
					printMermaid(a, graph)
				default:
					printGraph(a, graph)
				}
			})
		},
	}
	command.Flags().BoolVar(&in.Dependents, "dependents", false, "show the modules that depend on MODULE, instead of the modules that it depends on")
	return command
}

func printGraph(a *cli.App, graph api.GraphOut) {
	if len(graph.Modules) == 0 {
		fmt.Fprintln(a.Stdout, "no modules")
	}
	for _, module := range graph.Modules {
		fmt.Fprintf(a.Stdout, "%s (%s)%s\n", module.Module, module.State, joinWithPrefix(" on ", module.Nodes))
		if len(module.Provides) > 0 {
			fmt.Fprintf(a.Stdout, "  provides %s\n", strings.Join(module.Provides, ", "))
		}
		for _, edge := range graph.Edges {
			if edge.Module == module.Module {
				fmt.Fprintf(a.Stdout, "  requires %s: %s\n", edge.Provision, describeProviders(edge))
			}
		}
	}
	for _, cycle := range graph.Cycles {
		fmt.Fprintf(a.Stdout, "dependency cycle: %s\n", strings.Join(append(cycle, cycle[0]), " -> "))
	}
}

func joinWithPrefix(prefix string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	return prefix + strings.Join(names, ", ")
}

// describeProviders returns the comma-separated names of the modules that can satisfy a requirement. If the
// operator must choose one, it adds the command to run.
func describeProviders(edge api.GraphEdge) string {
	text := cmp.Or(strings.Join(edge.Providers, ", "), "modules that you may not read")
	switch edge.State {
	case api.EdgeUnresolved:
		text = "no provider"
	case api.EdgeAmbiguous:
		text = "one of " + text + "; choose with mesh assign --bind " + edge.Provision + "=MODULE"
	}
	if edge.Optional {
		text += " (optional)"
	}
	return text
}

// Module and provision names contain only letters, digits and dashes (see schema.Module), so they need no
// escaping in DOT or Mermaid beyond quotes.

// printDot prints the graph for Graphviz. An unresolved requirement points to a placeholder node.
func printDot(a *cli.App, graph api.GraphOut) {
	fmt.Fprintln(a.Stdout, "digraph mesh {\n  rankdir=LR;\n  node [shape=box];")
	for _, module := range graph.Modules {
		fmt.Fprintf(a.Stdout, "  %q [label=\"%s\\n%s%s\"];\n", module.Module, module.Module, module.State, joinWithPrefix(" on ", module.Nodes))
	}
	for _, edge := range graph.Edges {
		style := "solid"
		if edge.State != api.EdgeResolved {
			style = "dashed"
		}
		providers := edge.Providers
		if edge.State == api.EdgeUnresolved {
			fmt.Fprintf(a.Stdout, "  \"?%s\" [label=\"no provider for\\n%s\", color=red];\n", edge.Provision, edge.Provision)
			providers = []string{"?" + edge.Provision}
		}
		for _, provider := range providers {
			fmt.Fprintf(a.Stdout, "  %q -> %q [label=%q, style=%s];\n", edge.Module, provider, edge.Provision, style)
		}
	}
	fmt.Fprintln(a.Stdout, "}")
}

// printMermaid prints the graph as a Mermaid flowchart, which git hosting services render in Markdown.
func printMermaid(a *cli.App, graph api.GraphOut) {
	fmt.Fprintln(a.Stdout, "flowchart LR")
	for _, module := range graph.Modules {
		fmt.Fprintf(a.Stdout, "  m-%s[\"%s<br/>%s%s\"]\n", module.Module, module.Module, module.State, joinWithPrefix(" on ", module.Nodes))
	}
	for _, edge := range graph.Edges {
		arrow := "-->"
		if edge.State != api.EdgeResolved {
			arrow = "-.->"
		}
		if edge.State == api.EdgeUnresolved {
			fmt.Fprintf(a.Stdout, "  m-%s %s|%s| p-%s{{\"no provider for %s\"}}\n", edge.Module, arrow, edge.Provision, edge.Provision, edge.Provision)
		}
		for _, provider := range edge.Providers {
			fmt.Fprintf(a.Stdout, "  m-%s %s|%s| m-%s\n", edge.Module, arrow, edge.Provision, provider)
		}
	}
}
