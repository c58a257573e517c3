package modules

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/schema"
)

// importOutput is the JSON output of `mesh module import`.
type importOutput struct {
	File   string             `json:"file,omitempty"` // path of the module.json, if one was written
	Module *schema.Module     `json:"module"`
	Notes  []composefile.Note `json:"notes"`
}

type importOptions struct {
	files      []string
	name       string
	profiles   []string
	plain      []string
	noOverride bool
	routes     bool
	printOnly  bool
}

func moduleImportCommand(a *cli.App) *cobra.Command {
	var options importOptions
	command := &cobra.Command{
		Use:   "import COMPOSE-FILE…",
		Short: "Convert a Docker Compose project into a module.json",
		Long: "Convert a Docker Compose project into one module, with a container for each service. Each Compose\n" +
			"setting is either converted with the same meaning or reported in a warning. The import fails if it\n" +
			"would lose a service, data or isolation. Several files are merged in order. module.json is written\n" +
			"beside the first file, or in the nearest parent directory that contains all the files that the\n" +
			"module needs.\n\n" +
			"A single file with a default name is merged with compose.override.yaml. If .env sets COMPOSE_FILE\n" +
			"and the list starts with your file, the listed files are merged instead. COMPOSE_PROFILES in .env\n" +
			"selects profiles. \"include\" and \"extends\" work with local files. Each Compose, env or label file can\n" +
			"have up to 4 MiB.\n\n" +
			"Later edits of the Compose file have no effect on the module. To keep it as the source, use mesh launch.",
		Example: "  mesh module import compose.yaml\n  mesh module import compose.yaml compose.prod.yaml --name shop --profile workers",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			options.files = args
			return importDockerCompose(cmd.Context(), a, options)
		},
	}
	flags := command.Flags()
	flags.StringVar(&options.name, "name", "", "name of the new module (default: the name of the Compose file's directory)")
	flags.BoolVar(&options.printOnly, "print", false, "print the module.json instead of writing it")
	flags.StringSliceVar(&options.profiles, "profile", nil, "also import the services in this Docker Compose profile; '*' selects all profiles")
	flags.StringSliceVar(&options.plain, "plain", nil, "write the value of this .env variable to module.json instead of treating it as a secret")
	flags.BoolVar(&options.routes, "routes", false, "give web ports a route instead of a host port, and keep database ports private")
	flags.BoolVar(&options.noOverride, "no-override", false, "do not merge compose.override.yaml or the files listed in COMPOSE_FILE")
	return command
}

// importDockerCompose converts a Docker Compose project to a module.json and prints the conversion warnings.
func importDockerCompose(ctx context.Context, a *cli.App, options importOptions) error {
	first := options.files[0]
	name, err := project.ResolveModuleName(filepath.Dir(first), options.name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx) // stops git after a timeout
	defer cancel()
	result, err := cli.ReadWithTimeout(ctx, a, "the import of "+first, func() (*composefile.Result, error) {
		return composefile.Import(ctx, composefile.Options{
			Name: name, Files: options.files, Profiles: options.profiles, NoOverride: options.noOverride, Plain: options.plain, Routes: options.routes,
		})
	})
	if err != nil {
		return err
	}
	text, err := project.FormatModuleJSON(result.Module)
	if err != nil {
		return err
	}
	if _, err := schema.ParseModule(moduleFile, text); err != nil {
		return fmt.Errorf("the Compose file %s does not convert to a valid module:\n%w", first, err)
	}
	output := importOutput{Module: result.Module, Notes: result.Notes}
	if !options.printOnly {
		output.File = filepath.Join(result.Dir, moduleFile)
		if err := writeImportedFiles(result, text); err != nil {
			return err
		}
	}
	return a.PrintResult(output, func() { printImportResult(a, output, text) })
}

// writeImportedFiles writes module.json and any Dockerfiles that were inline in the Compose file. It writes
// either all of them or none.
func writeImportedFiles(result *composefile.Result, text []byte) error {
	written := []string{filepath.Join(result.Dir, moduleFile)}
	if err := project.WriteNewFile(written[0], text, "mesh module check "+filepath.Clean(result.Dir)); err != nil {
		return err
	}
	const hint = "move the file away, or name it in the Compose file with dockerfile instead of dockerfile_inline"
	for _, name := range slices.Sorted(maps.Keys(result.Files)) {
		path := filepath.Join(result.Dir, name)
		if err := project.WriteNewFile(path, []byte(result.Files[name]), hint); err != nil {
			for _, undone := range written {
				err = errors.Join(err, os.Remove(undone))
			}
			return err
		}
		written = append(written, path)
	}
	return nil
}

func printImportResult(a *cli.App, output importOutput, text []byte) {
	if output.File == "" {
		_, _ = a.Stdout.Write(text)
	} else {
		fmt.Fprintf(a.Stdout, "wrote %s: module %s, %s; review and commit the file\n",
			output.File, output.Module.Name, cli.Pluralize(len(output.Module.Resources), "resource"))
	}
	for _, note := range output.Notes {
		fmt.Fprintf(a.Stderr, "%s: %s\n", note.Where, note.Message)
	}
}
