package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/composefile"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/modulecheck"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

const moduleFile = "module.json"

func (a *app) moduleCommand() *cobra.Command {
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
			"Container options that cannot work, such as an unknown signal or a redirect loop, also fail a build.",
		Example: "  mesh module check apps/shop",
		RunE: func(command *cobra.Command, args []string) error {
			return a.withLocalTimeout(command.Context(), func(ctx context.Context) error { return a.checkModules(ctx, args) })
		},
	}
	command.AddCommand(a.moduleListCommand(), a.moduleShowCommand(),
		check, a.moduleInitCommand(), a.moduleImportCommand(), a.moduleSuspendCommand(true), a.moduleSuspendCommand(false), a.moduleAcceptCommand())
	command.AddCommand(a.moduleGrantCommands()...)
	return command
}

// moduleCheckResult is the JSON result of checking one module.json. Error repeats the first problem.
type moduleCheckResult struct {
	File     string       `json:"file"`
	Module   string       `json:"module,omitempty"`
	Error    string       `json:"error,omitempty"`
	Problems []api.Reason `json:"problems,omitempty"` // same reason codes as failed builds
	Warnings []string     `json:"warnings,omitempty"`
	hints    []string
}

// withLocalTimeout limits a command that only reads a project on this machine to --timeout.
func (a *app) withLocalTimeout(ctx context.Context, run func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	err := run(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		return &exitError{code: exitTimeout, message: "timed out reading the project's files", hints: []string{"check that git status works there, or raise --timeout"}}
	}
	return err
}

func (a *app) checkModules(ctx context.Context, args []string) error {
	if len(args) == 0 {
		args = []string{defaultModuleDir()}
	}
	bad := 0
	checked := make([]moduleCheckResult, 0, len(args))
	for _, path := range args {
		result := checkModule(ctx, path)
		if err := ctx.Err(); err != nil {
			return err
		}
		checked = append(checked, result)
		if result.Error != "" {
			bad++
		}
		for _, warning := range result.Warnings {
			fmt.Fprintf(a.stderr, "%s: warning: %s\n", result.File, warning)
		}
		for i, problem := range result.Problems {
			fmt.Fprintln(a.stderr, problem.Message)
			if result.hints[i] != "" {
				fmt.Fprintln(a.stderr, "hint: "+result.hints[i])
			}
		}
	}
	err := a.printResult(map[string]any{"modules": checked}, func() {
		for _, result := range checked {
			if result.Error == "" {
				fmt.Fprintf(a.stdout, "%s: module %s is valid\n", result.File, result.Module)
			}
		}
	})
	if err != nil {
		return err
	}
	if bad > 0 {
		return silentExit(exitFailed)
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

// checkModule validates a module.json and the files that it references, using the same checks as the
// catalogue and the builder. path is the module.json file or its directory.
func checkModule(ctx context.Context, path string) moduleCheckResult {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		path = filepath.Join(path, moduleFile)
	}
	checked := moduleCheckResult{File: path}
	problem := func(reason, message, hint string) {
		checked.Problems = append(checked.Problems, api.Reason{Code: reason, Message: message})
		checked.hints = append(checked.hints, hint)
		checked.Error = checked.Problems[0].Message
	}
	text, err := plan.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && filepath.Base(path) == moduleFile {
		problem(plan.ReasonNoModule, path+" does not exist", "mesh module init creates one")
		return checked
	}
	if errors.As(err, new(*input.TooLargeError)) {
		problem(plan.ReasonInvalidModule, err.Error(), "")
		return checked
	}
	if err != nil {
		problem(plan.ReasonNoModule, err.Error(), "")
		return checked
	}
	module, err := schema.ParseModule(path, text)
	if err != nil {
		problem(plan.ReasonInvalidModule, err.Error(), "")
		return checked
	}
	checked.Module = module.Name
	found := modulecheck.Check(path, text, module)
	for _, mistake := range slices.Concat(found.Errors, found.UnknownArgs) {
		problem(plan.ReasonInvalidModule, mistake.Error(), "")
	}
	for _, w := range found.Warnings {
		checked.Warnings = append(checked.Warnings, fmt.Sprintf("line %d, column %d: %s: %s", w.Line, w.Column, w.Path, w.Message))
	}
	planned, err := plan.LocalContext(ctx, filepath.Dir(path), module)
	if err == nil && module.Compose != nil {
		var warnings []string
		planned.Module, warnings, err = checkCompose(ctx, planned)
		checked.Warnings = append(checked.Warnings, warnings...)
	}
	if err != nil {
		problem(plan.ReasonInvalidModule, err.Error(), "")
		return checked
	}
	modulecheck.ExpandBuildArgs(planned.Module, modulecheck.BuildValues{Commit: strings.Repeat("0", 40), URL: "https://localhost"}) // neither exists yet
	checked.Warnings = slices.Concat(checked.Warnings, planned.Warnings(), nodePortWarnings(planned.Module))
	for _, fault := range planned.Check() {
		problem(fault.Reason, path+": "+fault.Error(), fault.Remedy)
	}
	return checked
}

// resolveModuleName validates and returns the given name, which defaults to the directory's name.
func resolveModuleName(dir, given string) (string, error) {
	name := given
	if name == "" {
		absolute, err := filepath.Abs(dir)
		if err != nil {
			return "", err
		}
		name = filepath.Base(absolute)
	}
	if _, err := schema.ParseModule(moduleFile, fmt.Appendf(nil, `{"name": %q}`, name)); err != nil {
		return "", &exitError{code: exitUsage,
			message: fmt.Sprintf("invalid module name %q: use lowercase letters, digits and dashes, starting with a letter", name),
			hints:   []string{"choose a name with --name NAME"}}
	}
	return name, nil
}

// writeNewFile creates a file. If the file already exists, it returns an error that shows the given hint.
func writeNewFile(path string, text []byte, hint string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, os.ErrExist) {
		return &exitError{
			code: exitFailed, message: path + " already exists; nothing was written",
			hints: []string{hint},
		}
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	_, err = file.Write(text)
	if err = errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func (a *app) schemaCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "schema " + schemaDocumentNames(),
		Short:   "Print the JSON Schema of module.json or another Mesh document, for validation in editors",
		Example: "  mesh schema module > module.schema.json",
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			text, err := schema.JSONSchema(args[0])
			if err != nil {
				return usageError("%v", err)
			}
			_, err = a.stdout.Write(text)
			return err
		},
	}
}

func schemaDocumentNames() string {
	return strings.Join([]string{"module", "manifest", "declaration", "job", "result", "report", "mesh"}, "|")
}
