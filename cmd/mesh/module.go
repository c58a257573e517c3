package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/composefile"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

const moduleFile = "module.json"

func (a *app) moduleCommand() *cobra.Command {
	command := &cobra.Command{Use: "module", Short: "Write and check a module.json, offline; leave a module alone for a while"}
	check := &cobra.Command{
		Use: "check [DIR|FILE…]", Short: "Check a module offline, as the catalogue and the builder would",
		Long: "Check module.json and the files that it names: paths, Dockerfiles and lock files. Files that\n" +
			"git ignores count as missing. Warnings do not change the exit code. Problems that need a\n" +
			"compiler or a registry to be found appear only in a build.",
		Example: "  mesh module check apps/shop",
		RunE:    func(_ *cobra.Command, args []string) error { return a.checkModules(args) },
	}
	command.AddCommand(check, a.moduleInitCommand(), a.moduleImportCommand(), a.moduleSuspendCommand(true), a.moduleSuspendCommand(false))
	return command
}

// moduleChecked is the verdict on one module.json, as JSON. Error is the first of what is wrong.
type moduleChecked struct {
	File     string       `json:"file"`
	Module   string       `json:"module,omitempty"`
	Error    string       `json:"error,omitempty"`
	Problems []api.Reason `json:"problems,omitempty"` // codes as of builds
	Warnings []string     `json:"warnings,omitempty"`
	hints    []string
}

func (a *app) checkModules(args []string) error {
	if len(args) == 0 {
		args = []string{defaultModuleDir()}
	}
	bad := 0
	checked := make([]moduleChecked, 0, len(args))
	for _, path := range args {
		one := checkModule(path)
		checked = append(checked, one)
		if one.Error != "" {
			bad++
		}
		for _, warning := range one.Warnings {
			fmt.Fprintf(a.stderr, "%s: warning: %s\n", one.File, warning)
		}
		for i, problem := range one.Problems {
			fmt.Fprintln(a.stderr, problem.Message)
			if one.hints[i] != "" {
				fmt.Fprintln(a.stderr, "hint: "+one.hints[i])
			}
		}
	}
	err := a.show(map[string]any{"modules": checked}, func() {
		for _, one := range checked {
			if one.Error == "" {
				fmt.Fprintf(a.stdout, "%s: module %s is fine\n", one.File, one.Module)
			}
		}
	})
	if err != nil {
		return err
	}
	if bad > 0 {
		return said(exitFailed)
	}
	return nil
}

// defaultModuleDir is the working directory. Beside a Compose file it is the nearest directory of
// the repository with a module.json, because import may have written that in a parent.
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

// checkModule gives the catalogue's verdict on a module.json, or on that of a directory, and
// the builder's on the files it speaks of.
func checkModule(path string) moduleChecked {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		path = filepath.Join(path, moduleFile)
	}
	checked := moduleChecked{File: path}
	problem := func(reason, message, hint string) {
		checked.Problems = append(checked.Problems, api.Reason{Code: reason, Message: message})
		checked.hints = append(checked.hints, hint)
		checked.Error = checked.Problems[0].Message
	}
	text, err := plan.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && filepath.Base(path) == moduleFile {
		problem(plan.ReasonNoModule, path+" does not exist", "mesh module init writes a first one")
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
	planned, err := plan.Local(filepath.Dir(path), module)
	if err != nil {
		problem(plan.ReasonInvalidModule, err.Error(), "")
		return checked
	}
	checked.Warnings = planned.Warnings()
	for _, fault := range planned.Check() {
		problem(fault.Reason, path+": "+fault.Error(), fault.Remedy)
	}
	return checked
}

// moduleName is the name given, or the directory's, if a module can have it.
func moduleName(dir, given string) (string, error) {
	name := given
	if name == "" {
		absolute, err := filepath.Abs(dir)
		if err != nil {
			return "", err
		}
		name = filepath.Base(absolute)
	}
	if _, err := schema.ParseModule(moduleFile, fmt.Appendf(nil, `{"name": %q}`, name)); err != nil {
		return "", &outcome{code: exitUsage, message: fmt.Sprintf("%q cannot be a module's name: lower case letters, digits and dashes, a letter first", name),
			hints: []string{"give one with --name NAME"}}
	}
	return name, nil
}

// writeNew writes a module.json where there is none.
func writeNew(path string, text []byte) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, os.ErrExist) {
		return &outcome{code: exitFailed, message: path + " is there already; nothing was written", hints: []string{"mesh module check " + filepath.Dir(path)}}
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
		Use: "schema " + documents(), Short: "The JSON Schema of a document, for editors", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			text, err := schema.JSONSchema(args[0])
			if err != nil {
				return usage("%v", err)
			}
			_, err = a.stdout.Write(text)
			return err
		},
	}
}

func documents() string {
	return strings.Join([]string{"module", "manifest", "declaration", "job", "result", "report", "mesh"}, "|")
}
