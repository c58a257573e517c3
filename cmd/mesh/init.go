package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/cmd/mesh/internal/localproject"
	"github.com/mesh-control/mesh/internal/composefile"
	"github.com/mesh-control/mesh/internal/scaffold"
	"github.com/mesh-control/mesh/schema"
)

func (a *app) moduleInitCommand() *cobra.Command {
	var name string
	command := &cobra.Command{
		Use:   "init [DIR]",
		Short: "Write a module.json for the project in a directory",
		Long: "Write a module.json from a Docker Compose file, a Dockerfile, or a Go, Node, Python or Rust\n" +
			"project. Other languages need a Dockerfile. If no project is detected, the new module copies the\n" +
			"files/ subdirectory to its nodes.\n\n" +
			"A Compose file is imported if it builds an image or there is no other project. Otherwise a\n" +
			"Dockerfile is built, with its final stage's EXPOSE ports published and the first TCP port checked,\n" +
			"unless that stage has a HEALTHCHECK. Otherwise the project becomes a bundle, with the port from its\n" +
			"start command or source. \"package\", \"cgo\", \"files\", \"inputs\" and a Flask, FastAPI or Django\n" +
			"\"entrypoint\" are set where needed, and a program that listens on loopback gets the host network.\n\n" +
			"The command prints its guesses and unused Dockerfiles as notes, and checks the result. In a\n" +
			"directory such as v2, the name comes from go.mod.",
		Example: "  mesh module init\n  mesh module init services/shop --name shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(command *cobra.Command, args []string) error {
			dir := "."
			if len(args) == 1 {
				dir = args[0]
			}
			return a.withLocalTimeout(command.Context(), func(ctx context.Context) error { return a.generateModuleFile(ctx, dir, name) })
		},
	}
	command.Flags().StringVar(&name, "name", "", "name of the new module (default: the name of the directory)")
	return command
}

func (a *app) generateModuleFile(ctx context.Context, dir, name string) error {
	name, err := resolveModuleName(dir, cmp.Or(name, scaffold.UnversionedName(dir)))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	draft, err := localproject.Draft(ctx, dir, name)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if compose := composefile.Find(dir); compose != "" {
		// Import the Compose file if it builds an image, or if project detection failed. Otherwise use the
		// detected project: a Compose file that builds nothing usually runs only the project's databases.
		if err != nil || composeFileMayHaveBuildSection(compose) {
			return a.importDockerCompose(ctx, importOptions{files: []string{compose}, name: name})
		}
		draft.Notes = append(draft.Notes, compose+" does not build this project, so its services are left out; mesh module import converts it")
	}
	var unsupported *scaffold.UnsupportedError
	switch {
	case errors.Is(err, scaffold.ErrNoProject):
		return a.initStaticFilesModule(dir, name)
	case errors.As(err, &unsupported):
		return &exitError{code: exitFailed, message: err.Error(), hints: []string{"add a Dockerfile, then run mesh module init again"}}
	case err != nil:
		return err
	}
	return a.writeAndCheckDraftModule(ctx, dir, draft)
}

var composeBuildKey = regexp.MustCompile(`(?m)^[^#\n]*\b(build|include|extends)"?\s*:`)

func composeFileMayHaveBuildSection(file string) bool {
	text, err := plan.ReadFile(file)
	return err != nil || composeBuildKey.Match(text)
}

// writeAndCheckDraftModule writes a generated module.json and validates it. An invalid file is kept for the
// user to complete.
func (a *app) writeAndCheckDraftModule(ctx context.Context, dir string, draft *scaffold.Draft) error {
	path, err := writeModuleFile(dir, draft.Module)
	if err != nil {
		return err
	}
	for _, note := range draft.Notes {
		fmt.Fprintln(a.stderr, "note: "+note)
	}
	checked := checkModule(ctx, path)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if checked.Error != "" {
		return &exitError{
			code: exitFailed, message: "wrote " + path + ", but the module does not build yet:\n" + checked.Error,
			hints: []string{strings.TrimPrefix(checked.hints[0]+"; then run mesh module check "+dir, "; then ")},
		}
	}
	ports := ""
	for _, port := range draft.Module.Resources[0].Ports {
		ports += fmt.Sprintf(", port %d", port.Container)
	}
	return a.printDone("wrote %s: one container, built from %s%s; review and commit the file", path, draft.From, ports)
}

func writeModuleFile(dir string, module *schema.Module) (path string, err error) {
	text, err := formatModuleJSON(module)
	if err != nil {
		return "", err
	}
	path = filepath.Join(dir, moduleFile)
	return path, writeNewFile(path, text, "mesh module check "+filepath.Dir(path))
}

// initStaticFilesModule writes a module.json that deploys the contents of the "files" subdirectory to nodes.
func (a *app) initStaticFilesModule(dir, name string) error {
	path, err := writeModuleFile(dir, &schema.Module{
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
	return a.printDone("wrote %s: no program was found, so the module only deploys the directory files/; to run a program, add a Dockerfile", path)
}
