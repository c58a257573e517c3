package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func (a *app) exportCommand() *cobra.Command {
	var file string
	command := &cobra.Command{
		Use: "export [-o FILE]", Short: "What people decided about the mesh, as one document for git", Args: cobra.NoArgs,
		Long: "What people decided about the mesh, as one document for git: repositories, labels of nodes,\n" +
			"assignments, placements, suspended modules. What follows from those is not in it, and nothing secret is.\n" +
			"mesh apply makes a mesh what it says.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.StateExport.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				if file == "" || file == "-" {
					_, err = a.stdout.Write(out.Document)
					return err
				}
				if err := os.WriteFile(file, out.Document, 0o644); err != nil { //nolint:gosec // it goes into git, and holds no secret
					return fmt.Errorf("write %s: %w", file, err)
				}
				return nil
			})
		},
	}
	command.Flags().StringVarP(&file, "output", "o", "", "the file to write (default standard output)")
	return command
}

func (a *app) applyCommand() *cobra.Command {
	var file string
	var prune, dryRun, exitCode, behind, relocate bool
	command := &cobra.Command{
		Use: "apply -f FILE | --behind [--dry-run] [--prune]", Short: "Make the mesh what a document of mesh export says; a push makes it so on its nodes", Args: cobra.NoArgs,
		Long: "Make the mesh what a document of mesh export says; a push makes it so on its nodes. What would\n" +
			"change is shown first, and exactly that is done, all of it or nothing.\n\n" +
			"What the mesh has and the document has not stays, unless --prune is given: -y alone removes\n" +
			"nothing. A list that the document does not have at all is left as it is.\n\n" + exitHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			in := api.StateIn{File: file, Behind: behind, Prune: prune, RelocateStateful: relocate}
			if (file == "") != behind {
				return usage("say what to apply: -f FILE, -f - for standard input, or --behind")
			}
			if !behind {
				var err error
				if in.Document, err = a.readDocument(cmd.Context(), file); err != nil {
					return err
				}
			}
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				plan, err := api.StatePlan.Do(ctx, client, in)
				if err != nil {
					return err
				}
				if !dryRun {
					return a.applyState(ctx, client, in, plan)
				}
				if err := a.show(plan, func() { a.printState(plan, prune) }); err != nil {
					return err
				}
				if err := a.missing(plan); err != nil {
					return err
				}
				if exitCode && len(plan.Changes) > 0 {
					return said(exitBehind)
				}
				return nil
			})
		},
	}
	relocateFlag(command, &relocate)
	flags := command.Flags()
	flags.StringVarP(&file, "file", "f", "", "the document; - is standard input")
	flags.BoolVar(&behind, "behind", false, "apply the mesh.json of the repository named with mesh repo state")
	flags.BoolVar(&prune, "prune", false, "remove as well what the document does not have")
	flags.BoolVar(&dryRun, "dry-run", false, "show what would change, and change nothing")
	flags.BoolVar(&exitCode, "exit-code", false, "with --dry-run, exit 3 when the mesh differs from the document")
	return command
}

// readDocument reads a mesh.json and refuses one that is none, before any controller is asked.
func (a *app) readDocument(ctx context.Context, file string) ([]byte, error) {
	text, err := await(ctx, a, file, func() ([]byte, error) {
		if file == "-" {
			return input.Read(a.stdin, "standard input", schema.MaxDocumentBytes)
		}
		return input.ReadFile(file, schema.MaxDocumentBytes)
	})
	if err == nil {
		_, err = schema.ParseMesh(file, text)
	}
	return text, err
}

// applyState asks, and applies the plan that was shown.
func (a *app) applyState(ctx context.Context, client *apiclient.Client, in api.StateIn, plan api.StateOut) error {
	if a.output != "json" {
		a.printState(plan, in.Prune)
	}
	if err := a.missing(plan); err != nil {
		return err
	}
	added, changed, removed := countState(plan)
	if !in.Prune {
		removed = 0
	}
	if added+changed+removed == 0 {
		return a.show(plan, func() {})
	}
	question := "apply this?"
	if removed > 0 {
		question = fmt.Sprintf("apply this, with %s?", count(removed, "removal"))
	}
	if err := a.confirm(ctx, question); err != nil {
		return err
	}
	done, err := api.StateApply.Do(ctx, client, api.StateApplyIn{StateIn: in, Hash: plan.Hash})
	if err != nil {
		return err
	}
	return a.show(done, func() {
		fmt.Fprintf(a.stdout, "applied: %d added, %d changed, %d removed; mesh plan shows what a push would change\n", added, changed, removed)
	})
}

func countState(plan api.StateOut) (added, changed, removed int) {
	for _, c := range plan.Changes {
		switch c.Action {
		case api.StateAdd:
			added++
		case api.StateRemove:
			removed++
		default:
			changed++
		}
	}
	return added, changed, removed
}

var stateMarks = map[string]string{api.StateAdd: "+", api.StateUpdate: "~", api.StateRemove: "-"}

func (a *app) printState(plan api.StateOut, prune bool) {
	if len(plan.Changes) == 0 {
		fmt.Fprintln(a.stdout, "the mesh is what the document says")
		return
	}
	for _, c := range plan.Changes {
		fmt.Fprintln(a.stdout, strings.TrimRight(fmt.Sprintf("  %s %-10s  %s  %s", stateMarks[c.Action], c.Kind, c.Name, c.Detail), " "))
	}
	for _, note := range plan.Notes {
		fmt.Fprintln(a.stdout, "    "+note)
	}
	added, changed, removed := countState(plan)
	left := ""
	if removed > 0 && !prune {
		left = ", which stays without --prune"
	}
	fmt.Fprintf(a.stdout, "%d to add, %d to change, %d to remove%s\n", added, changed, removed, left)
}

// differs says whether the mesh is not what its repository's mesh.json says.
func differs(w *api.StateWatched) bool { return w != nil && w.Differences > 0 }

// printWatched says how the mesh differs from the mesh.json of the repository named for it.
func (a *app) printWatched(w *api.StateWatched) {
	if w == nil {
		return
	}
	of := "mesh.json of " + w.Repository
	switch {
	case w.Error != "":
		fmt.Fprintf(a.stderr, "%s cannot be applied: %s\n", of, firstLine(w.Error))
	case w.Differences > 0:
		fmt.Fprintf(a.stdout, "%s at %s: %s; mesh apply --behind shows and applies them\n", of, short(w.Commit), count(w.Differences, "difference"))
	default:
		fmt.Fprintf(a.stdout, "%s at %s: the mesh is what it says\n", of, short(w.Commit))
	}
	for _, url := range w.Unused {
		fmt.Fprintf(a.stderr, "mesh.json of %s is not used: that of %s is\n", url, w.Repository)
	}
}

// repoStateCommand names the repository that decides.
func (a *app) repoStateCommand() *cobra.Command {
	var off bool
	command := &cobra.Command{
		Use: "state URL [--off]", Short: "Let the mesh.json of this repository say what the mesh should be", Args: cobra.ExactArgs(1),
		Long: "Let the mesh.json at the root of this repository say what the mesh should be. Whoever may write\n" +
			"there proposes what runs where: mesh behind tells how the mesh differs from it, and\n" +
			"mesh apply --behind applies it. One repository at a time can be named; no other's counts.",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.RepositoryState.Do(ctx, client, api.RepositoryStateIn{URL: args[0], Decides: !off}); err != nil {
					return err
				}
				if off {
					return a.did("the mesh.json of %s counts no longer; nothing was changed", args[0])
				}
				return a.did("the mesh.json of %s says what the mesh should be; mesh behind shows how it differs", args[0])
			})
		},
	}
	command.Flags().BoolVar(&off, "off", false, "its mesh.json counts no longer")
	return command
}

// missing says what a document names and the mesh does not have.
func (a *app) missing(plan api.StateOut) error {
	if len(plan.Missing) == 0 {
		return nil
	}
	for _, m := range plan.Missing {
		fmt.Fprintf(a.stderr, "%s: %s\n", m.Message, m.Remedy)
	}
	return &outcome{code: exitBlocked, message: "the document names what the mesh does not have; nothing was changed"}
}
