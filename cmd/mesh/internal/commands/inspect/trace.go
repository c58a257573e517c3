package inspect

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func traceCommand(a *cli.App) *cobra.Command {
	var in api.TraceIn
	command := &cobra.Command{
		Use:   "trace COMMIT|DIGEST|BUILD|MODULE|NODE",
		Short: "Trace a change from its commit to the nodes that run it",
		Long: "Trace a commit, manifest digest, build, module or node through each stage: commit, build,\n" +
			"manifest, declaration and running state. Commits, digests and build IDs can be abbreviated to four\n" +
			"characters.\n\n" +
			"The \"signed\" line shows the build's provenance, checked against the builder's key, the manifest\n" +
			"digest and the mesh's records. The result is \"verified\", or one of these:\n\n" +
			"    missing      none was recorded, or the registry lost it; check the builder's \"key\" secret\n" +
			"    unreachable  the controller cannot read the registry; fix that and retry\n" +
			"    altered      the content differs from what was signed; do not push it, and investigate\n" +
			"                 write access to the registry\n" +
			"    unknown-key  the mesh did not issue the key; if you recognise the builder, run\n" +
			"                 'mesh builder issue --node NODE', and otherwise treat it as altered\n" +
			"    withdrawn    the key was revoked before the result arrived; rebuild\n" +
			"    contradicts  the statement disagrees with the mesh's records; do not push it, and\n" +
			"                 investigate the builder",
		Example: "  mesh trace c95e3d3f\n  mesh trace shop --sbom",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				in.Subject = args[0]
				trace, err := api.ModuleTrace.Do(ctx, client, in)
				switch {
				case err != nil:
					return err
				case in.SBOM:
					return showSBOMs(a, trace)
				}
				return a.PrintResult(trace, func() { printTrace(a, trace) })
			})
		},
	}
	command.Flags().BoolVar(&in.SBOM, "sbom", false, "print the signed CycloneDX software bill of materials of each bundle")
	return command
}

// showSBOMs prints each signed software bill of materials in a trace, without reformatting it.
func showSBOMs(a *cli.App, trace api.TraceOut) error {
	if len(trace.SBOMs) == 0 {
		states := []string{}
		for _, chain := range trace.Chains {
			if chain.Check != nil {
				states = append(states, chain.Module+": provenance "+chain.Check.State)
			}
		}
		return &cli.ExitError{
			Code: cli.ExitFailed, Message: "no signed SBOM for the bundles of " + trace.Subject, Hints: append(states, "mesh trace "+trace.Subject),
		}
	}
	return a.PrintResult(trace, func() {
		for _, list := range trace.SBOMs {
			if list.Signed != api.ProvenanceVerified {
				fmt.Fprintf(a.Stderr, "mesh: trace: the provenance of %s is not verified: %s\n", list.Module, list.Signed)
			}
			fmt.Fprint(a.Stdout, list.Document)
		}
	})
}

func printTrace(a *cli.App, trace api.TraceOut) {
	if len(trace.Chains) == 0 {
		fmt.Fprintf(a.Stdout, "no modules on %s\n", trace.Subject)
	}
	for i, chain := range trace.Chains {
		if i > 0 {
			fmt.Fprintln(a.Stdout)
		}
		printTraceChain(a, chain)
	}
}

func printTraceChain(a *cli.App, chain api.TraceChain) {
	line := func(heading, format string, args ...any) {
		fmt.Fprintf(a.Stdout, "%-9s %s\n", heading, fmt.Sprintf(format, args...))
	}
	if chain.Module != "" {
		line("module", "%s", chain.Module)
	}
	line("source", "%s", cli.FormatRepositoryAndPath(chain.Repository, chain.Path))
	if chain.Commit != "" {
		seen := ""
		if !chain.Seen.IsZero() {
			seen = "  seen " + cli.TimeAgo(chain.Seen)
		}
		line("commit", "%s%s", cli.ShortID(chain.Commit), seen)
	}
	for _, build := range chain.Builds {
		text := fmt.Sprintf("%s  %s", cli.ShortID(build.ID), build.State)
		if !build.Ended.IsZero() {
			text += fmt.Sprintf("  %s by %s, took %s", cli.TimeAgo(build.Ended), cli.OrDash(build.Builder), cli.FormatElapsed(build.Started, build.Ended))
		}
		line("build", "%s", text)
	}
	if chain.Digest != "" {
		current := ""
		if !chain.Current {
			current = "  no longer the current manifest"
		}
		line("manifest", "%s%s", cli.ShortID(chain.Digest), current)
	}
	if chain.Check != nil {
		line("signed", "%s", describeProvenance(*chain.Check))
	}
	if len(chain.Nodes) > 0 {
		rows := make([][]string, 0, len(chain.Nodes))
		for _, node := range chain.Nodes {
			rows = append(rows, formatTraceNodeRow(node))
		}
		fmt.Fprintln(a.Stdout)
		cli.PrintTable(a.Stdout, "", []string{"NODE", "STATE", "GENERATION", "PUSHED", "BY", "APPLIED", "RUNNING", "NOTE"}, rows)
		fmt.Fprintln(a.Stdout)
	}
	line("answer", "%s", chain.Answer)
	if chain.Next != "" {
		line("next", "%s", chain.Next)
	}
}

// describeProvenance summarizes verified provenance, or explains why verification failed.
func describeProvenance(check api.ProvenanceCheck) string {
	if check.State != api.ProvenanceVerified {
		return "NOT VERIFIED, " + check.State + ": " + cli.FirstLine(check.Message)
	}
	text := fmt.Sprintf("%s: builder %s built it from commit %s in build %s, %s, took %s",
		check.State, check.Builder, cli.ShortID(check.Commit), cli.ShortID(check.Build), cli.TimeAgo(check.Finished), cli.FormatElapsed(check.Started, check.Finished))
	if check.Message != "" {
		text += "; " + check.Message
	}
	return text
}

func formatTraceNodeRow(node api.TraceNode) []string {
	generation, pushed, applied := "-", "-", "-"
	if node.Generation > 0 {
		generation, pushed = strconv.FormatInt(node.Generation, 10), cli.TimeAgo(node.PushedAt)
	}
	if !node.AppliedAt.IsZero() {
		applied = cli.TimeAgo(node.AppliedAt)
	}
	return []string{node.Node, node.State, generation, pushed, cli.OrDash(node.PushedBy), applied, cli.ShortID(node.Running), cli.OrDash(cli.FirstLine(node.Note))}
}
