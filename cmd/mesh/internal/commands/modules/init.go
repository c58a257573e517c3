package modules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/schema"
)

type initOptions struct {
	scaffold.Options
	noOverride bool
}

func moduleInitCommand(a *cli.App) *cobra.Command {
	var options initOptions
	var port uint16
	command := &cobra.Command{
		Use:   "init [DIR]",
		Short: "Write a module.json for the project in a directory",
		Long: "Write a module.json from a Docker Compose file, a Dockerfile, a Go, Node, Python or Rust project,\n" +
			"or a static site. Ruby, PHP, Bun and Hugo also get a draft Dockerfile; other languages need their\n" +
			"own. If no project is detected, the new module copies the files/ subdirectory to its nodes.\n\n" +
			"A Compose file is imported if it builds or runs the project, or there is no other. Otherwise a\n" +
			"Dockerfile is built, unless it only copies a program that is not in the repository. Otherwise the\n" +
			"project becomes a bundle. Ports come from EXPOSE, the start command or the source, and are published\n" +
			"on the node; a program that listens on loopback gets the host network. With --routes, the web port\n" +
			"gets an HTTPS route instead, and nothing is published. A VOLUME or SQLite directory gets a volume.\n\n" +
			"The command prints its guesses and unused Dockerfiles as notes, and checks the result. In a\n" +
			"directory such as v2, the name comes from go.mod.",
		Example: "  mesh module init --routes\n  mesh module init services/shop --name shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(command *cobra.Command, args []string) error {
			dir := "."
			if len(args) == 1 {
				dir = args[0]
			}
			options.Port = int(port)
			return a.WithLocalTimeout(command.Context(), func(ctx context.Context) error { return generateModuleFile(ctx, a, dir, options) })
		},
	}
	flags := command.Flags()
	flags.StringVar(&options.Name, "name", "", "name of the new module (default: the name of the directory)")
	flags.BoolVar(&options.Routes, "routes", false, "give the web port an HTTPS route instead of publishing ports on the node")
	flags.Uint16Var(&port, "port", 0, "port on which the program serves HTTP (default: detected)")
	flags.StringVar(&options.App, "app", "", cmdline.AppFlagHelp)
	flags.BoolVar(&options.noOverride, "no-override", false, "do not merge compose.override.yaml or the files listed in COMPOSE_FILE")
	return command
}

func generateModuleFile(ctx context.Context, a *cli.App, dir string, options initOptions) error {
	name, err := project.ResolveModuleName(dir, cmp.Or(options.Name, scaffold.UnversionedName(dir)))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	options.Name = name
	choice, err := project.Choose(ctx, inspect.Rules{}, dir, options.Options)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if compose := choice.ComposeFile; compose != "" {
		if options.Port != 0 {
			return cli.UsageError("--port does not apply to %s; set the ports in that file", compose)
		}
		return importDockerCompose(ctx, a, importOptions{files: []string{compose}, name: name, noOverride: options.noOverride, routes: options.Routes})
	}
	var unsupported *scaffold.UnsupportedError
	switch {
	case errors.Is(err, scaffold.ErrNoProject):
		return initStaticFilesModule(a, dir, name)
	case errors.As(err, &unsupported):
		return &cli.ExitError{Code: cli.ExitFailed, Message: err.Error(), Hints: []string{"add a Dockerfile, then run mesh module init again"}}
	case err != nil:
		return err
	}
	return writeAndCheckDraftModule(ctx, a, dir, choice.Draft)
}

// writeAndCheckDraftModule writes a generated module.json and validates it. An invalid file is kept for the
// user to complete.
func writeAndCheckDraftModule(ctx context.Context, a *cli.App, dir string, draft *scaffold.Draft) error {
	path, err := project.WriteModuleFile(dir, draft.Module)
	if err != nil {
		return err
	}
	for name, text := range draft.Files {
		if err := project.WriteNewFile(filepath.Join(dir, name), text, "commit it, then run mesh module init again"); err != nil {
			return errors.Join(err, os.Remove(path))
		}
	}
	for _, note := range draft.Notes {
		fmt.Fprintln(a.Stderr, "note: "+note)
	}
	for _, provision := range slices.Concat(draft.Databases, draft.Suggested) {
		fmt.Fprintf(a.Stderr, "note: the project uses %s; mesh launch --with %[1]s adds it to module.json\n", provision)
	}
	checked := project.Check(ctx, inspect.Rules{}, path)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if checked.Error != "" {
		return &cli.ExitError{
			Code: cli.ExitFailed, Message: "wrote " + path + ", but the module does not build yet:\n" + checked.Error,
			Hints: []string{strings.TrimPrefix(checked.Hints[0]+"; then run mesh module check "+dir, "; then ")},
		}
	}
	ports := ""
	for _, port := range draft.Module.Resources[0].Ports {
		ports += fmt.Sprintf(", port %d", port.Container)
	}
	for _, route := range draft.Module.Resources[0].Routes {
		ports += fmt.Sprintf(", a route to port %d", route.Port)
	}
	for _, r := range draft.Module.Resources[1:] {
		ports += ", and the " + r.Type + " " + r.ID
	}
	files := "file"
	for _, name := range slices.Sorted(maps.Keys(draft.Files)) {
		path, files = path+" and "+filepath.Join(dir, name), "files"
	}
	return a.PrintDone("wrote %s: one container, built from %s%s; review and commit the %s", path, draft.From, ports, files)
}

// initStaticFilesModule writes a module.json that deploys the contents of the "files" subdirectory to nodes.
func initStaticFilesModule(a *cli.App, dir, name string) error {
	path, err := project.WriteModuleFile(dir, &schema.Module{
		Name:      name,
		Artifacts: map[string]schema.Artifact{"files": {Kind: schema.KindArchive, Path: "files"}},
		Resources: []schema.Resource{{ID: "files", Type: schema.TypeArchive, Artifact: "files", Path: "/srv/" + name}},
	})
	if err != nil {
		return err
	}
	files := filepath.Join(dir, "files")
	if err := os.MkdirAll(files, 0o755); err != nil {
		return err
	}
	existing, err := os.ReadDir(files)
	if err == nil && len(existing) == 0 { // add a sample file, because git does not store empty directories
		err = os.WriteFile(filepath.Join(files, "hello.txt"), []byte("hello from "+name+"\n"), 0o644)
	}
	if err != nil {
		return err
	}
	return a.PrintDone("wrote %s: no program was found, so the module only deploys the directory files/; to run a program, add a Dockerfile", path)
}
