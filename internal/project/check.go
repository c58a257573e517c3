package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/modulecheck"
	"github.com/mesh-control/mesh/schema"
)

// ModuleFile is the name of the file that defines a module.
const ModuleFile = "module.json"

// CheckResult is the outcome of [Check], and part of the JSON output of `mesh module check`.
type CheckResult struct {
	File     string    `json:"file"`
	Module   string    `json:"module,omitempty"`
	Error    string    `json:"error,omitempty"`
	Problems []Problem `json:"problems,omitempty"` // same reason codes as failed builds
	Warnings []string  `json:"warnings,omitempty"`
	Hints    []string  `json:"-"` // one for each problem
	// Expanded is the module with any Compose file expanded, or nil if it could not be read.
	Expanded *schema.Module `json:"-"`
}

// Check validates a module.json and the files that it references, using the same checks as the
// catalogue and the builder. path is the module.json file or its directory.
func Check(ctx context.Context, rules Rules, path string) CheckResult {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		path = filepath.Join(path, ModuleFile)
	}
	checked := CheckResult{File: path}
	problem := func(reason, message, hint string) {
		checked.Problems = append(checked.Problems, Problem{Code: reason, Message: message})
		checked.Hints = append(checked.Hints, hint)
		checked.Error = checked.Problems[0].Message
	}
	text, err := buildrules.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && filepath.Base(path) == ModuleFile {
		problem(buildrules.ReasonNoModule, path+" does not exist", "mesh module init creates one")
		return checked
	}
	if errors.As(err, new(*input.TooLargeError)) {
		problem(buildrules.ReasonInvalidModule, err.Error(), "")
		return checked
	}
	if err != nil {
		problem(buildrules.ReasonNoModule, err.Error(), "")
		return checked
	}
	module, err := schema.ParseModule(path, text)
	if err != nil {
		problem(buildrules.ReasonInvalidModule, err.Error(), "")
		return checked
	}
	checked.Module = module.Name
	found := modulecheck.Check(path, text, module)
	for _, mistake := range slices.Concat(found.Errors, found.UnknownArgs) {
		problem(buildrules.ReasonInvalidModule, mistake.Error(), "")
	}
	for _, w := range found.Warnings {
		checked.Warnings = append(checked.Warnings, fmt.Sprintf("line %d, column %d: %s: %s", w.Line, w.Column, w.Path, w.Message))
	}
	source, err := rules.Source(ctx, filepath.Dir(path), module)
	if err == nil && module.Compose != nil {
		var warnings []string
		module, warnings, err = checkCompose(ctx, source, module)
		checked.Warnings = append(checked.Warnings, warnings...)
	}
	if err != nil {
		problem(buildrules.ReasonInvalidModule, err.Error(), "")
		return checked
	}
	checked.Expanded = module
	modulecheck.ExpandBuildArgs(module, modulecheck.BuildValues{Commit: strings.Repeat("0", 40), URL: "https://localhost"}) // neither exists yet
	checked.Warnings = slices.Concat(checked.Warnings, source.Warnings(module), nodePortWarnings(module),
		reviewFiles(filepath.Dir(path), sourceDirectories(module)...))
	for _, fault := range source.Check(module) {
		problem(fault.Code, path+": "+fault.Message, fault.Remedy)
	}
	return checked
}

// checkCompose expands a module for `mesh module check`, and returns its warnings.
func checkCompose(ctx context.Context, source Source, module *schema.Module) (expanded *schema.Module, warnings []string, err error) {
	expansion, err := composefile.Expand(ctx, source.Tree(), source.Path(), module)
	if err != nil {
		return nil, nil, err
	}
	for _, note := range expansion.Notes {
		warnings = append(warnings, note.Where+": "+note.Message)
	}
	for _, v := range expansion.Variables {
		if warning := v.Where + ": " + describeBuildVariable(v, ""); !comesFromConfig(module, v) && !v.HasDefault && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
		}
	}
	return expansion.Module, warnings, nil
}

// describeBuildVariable explains why the config cannot set a variable.
func describeBuildVariable(v composefile.Variable, plainLabel string) string {
	outcome := "is empty"
	if v.HasDefault {
		outcome = "has its default"
	}
	text := fmt.Sprintf("%s %s here, because the config does not decide what is built; unless it is secret, set it with %s %[1]s=VALUE",
		v.Name, outcome, cmp.Or(plainLabel, "mesh launch --plain"))
	if v.Use == composefile.UseBuildArg {
		text += "; for a secret, use build.secrets and mesh repo secret set"
	}
	return text
}
