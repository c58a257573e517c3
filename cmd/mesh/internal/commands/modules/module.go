package modules

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

const moduleFile = project.ModuleFile

func moduleCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "module", Short: "List, show, create, check and suspend modules"}
	check := &cobra.Command{
		Use:   "check [DIR|FILE…]",
		Short: "Check a module.json and the files it references for errors, without contacting the mesh",
		Long: "Check module.json and the files that it names: paths, Dockerfiles and lock files. Files that git\n" +
			"ignores count as missing. Warnings do not change the exit code. Problems that only a compiler or a\n" +
			"registry can detect are not reported until the module is built.\n\n" +
			"In a Dockerfile, it finds syntax errors, refused flags, an unknown target, missing COPY sources and\n" +
			"links that leave the module. It warns about steps that probably need a network, and does not read\n" +
			"base images.\n\n" +
			"Container options that cannot work, such as an unknown signal or a redirect loop, also fail a build.\n\n" +
			"A FILE named mesh.json is checked with its encrypted files, against the modules in and below its directory.",
		Example: "  mesh module check apps/shop",
		RunE: func(command *cobra.Command, args []string) error {
			return a.WithLocalTimeout(command.Context(), func(ctx context.Context) error { return checkModules(ctx, a, args) })
		},
	}
	command.AddCommand(moduleListCommand(a), moduleShowCommand(a),
		check, moduleInitCommand(a), moduleImportCommand(a), moduleSuspendCommand(a, true), moduleSuspendCommand(a, false), moduleAcceptCommand(a))
	command.AddCommand(moduleGrantCommands(a)...)
	return command
}

func checkModules(ctx context.Context, a *cli.App, args []string) error {
	if len(args) == 0 {
		args = []string{defaultModuleDir()}
	}
	bad := 0
	checked := make([]project.CheckResult, 0, len(args))
	for _, path := range args {
		check := checkModuleFile
		if filepath.Base(path) == meshFile {
			check = checkMeshFile
		}
		result := check(ctx, path)
		if err := ctx.Err(); err != nil {
			return err
		}
		checked = append(checked, result)
		if result.Error != "" {
			bad++
		}
		for _, warning := range result.Warnings {
			fmt.Fprintf(a.Stderr, "%s: warning: %s\n", result.File, warning)
		}
		for i, problem := range result.Problems {
			fmt.Fprintln(a.Stderr, problem.Message)
			if result.Hints[i] != "" {
				fmt.Fprintln(a.Stderr, "hint: "+result.Hints[i])
			}
		}
	}
	err := a.PrintResult(map[string]any{"modules": checked}, func() {
		for _, result := range checked {
			if result.Error == "" && result.Module == "" {
				fmt.Fprintln(a.Stdout, result.File, "is valid")
			} else if result.Error == "" {
				fmt.Fprintf(a.Stdout, "%s: module %s is valid\n", result.File, result.Module)
			}
		}
	})
	if err != nil {
		return err
	}
	if bad > 0 {
		return cli.SilentExit(cli.ExitFailed)
	}
	return nil
}

// defaultModuleDir returns the module directory to use when none is given, normally ".".
//
// If "." has a Docker Compose file, it searches upwards for module.json as far as the repository root,
// because `mesh module import` may have written that file to a parent directory.
func defaultModuleDir() string {
	here, err := os.Getwd()
	if err != nil || composefile.Find(".") == "" {
		return "."
	}
	for up := "."; filepath.Join(here, up) != "/"; up = filepath.Join(up, "..") {
		if _, err := os.Lstat(filepath.Join(up, moduleFile)); err == nil {
			return up
		}
		if _, err := os.Lstat(filepath.Join(up, ".git")); err == nil {
			break
		}
	}
	return "."
}

func schemaCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "schema " + schemaDocumentNames(),
		Short:   "Print the JSON Schema of module.json or another Mesh document, for validation in editors",
		Example: "  mesh schema module > module.schema.json",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			text, err := schema.JSONSchema(args[0])
			if err != nil {
				return cli.UsageError("%v", err)
			}
			_, err = a.Stdout.Write(text)
			return err
		},
	}
}

func schemaDocumentNames() string {
	return strings.Join([]string{"module", "manifest", "declaration", "job", "result", "report", "mesh"}, "|")
}

// checkModuleFile checks a module, and warns of the grants that it needs.
func checkModuleFile(ctx context.Context, path string) project.CheckResult {
	result := project.Check(ctx, inspect.Rules{}, path)
	if result.Expanded == nil {
		return result
	}
	if grants := compose.NeededGrants(inspection.Manifest(result.Expanded)); len(grants) > 0 {
		result.Warnings = append(result.Warnings, "the module is held back until an operator has run "+compose.GrantCommand(result.Module, grants))
	}
	return result
}
