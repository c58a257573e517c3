package modules

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/cmd/mesh/internal/meshjson"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

const meshFile = "mesh.json"

// checkMeshFile checks a mesh.json against the modules in and below its directory.
func checkMeshFile(ctx context.Context, file string) project.CheckResult {
	result := project.CheckResult{File: file}
	var err error
	if result.Warnings, err = findMeshFileMistakes(ctx, file); err != nil {
		result.Error = err.Error()
		result.Problems = []project.Problem{{Message: result.Error}}
		result.Hints = []string{""}
	}
	return result
}

func findMeshFileMistakes(ctx context.Context, file string) (warnings []string, _ error) {
	text, err := input.ReadFile(file, schema.MaxDocumentBytes)
	if err != nil {
		return nil, err
	}
	document, encrypted, err := meshjson.ParseMeshJSON(file, text)
	if err != nil {
		return nil, err
	}
	modules, err := findModules(ctx, filepath.Dir(file))
	if err != nil {
		return nil, err
	}
	mistakes := checkEnvFileFormats(ctx, encrypted)
	check := func(place, module string, settings map[string]string, pin string) {
		if modules[module] == nil {
			warnings = append(warnings, fmt.Sprintf("%s: no valid module %s is beside the file, so it must come from another repository", place, module))
		} else if err := compose.CheckSettings(modules[module].Settings, settings); err != nil && pin == "" {
			mistakes = append(mistakes, fmt.Errorf("%s: %s: module %s: %w", file, place, module, err))
		}
	}
	for i, a := range document.Assignments {
		check(fmt.Sprintf("assignments[%d]", i), a.Module, a.Settings, a.At)
	}
	for i, p := range document.Placements {
		check(fmt.Sprintf("placements[%d]", i), p.Module, p.Settings, p.At)
		for _, node := range slices.Sorted(maps.Keys(p.Overrides)) {
			check(fmt.Sprintf("placements[%d].overrides.%s", i, node), p.Module, p.Overrides[node].Settings, p.Overrides[node].At)
		}
	}
	return warnings, errors.Join(mistakes...)
}

// findModules returns the readable modules in and below dir, by name.
func findModules(ctx context.Context, dir string) (map[string]*schema.Module, error) {
	modules := map[string]*schema.Module{}
	return modules, filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == ".git" || entry.Name() == "node_modules"):
			return fs.SkipDir
		case entry.Name() == moduleFile:
			if module := checkModuleFile(ctx, name).Expanded; module != nil {
				modules[module.Name] = module
			}
		}
		return ctx.Err()
	})
}

// checkEnvFileFormats returns the errors of applying the document's env files for the first time. It skips the files that cannot be
// decrypted offline, because a check needs no key.
func checkEnvFileFormats(ctx context.Context, files sopsfile.Set) (mistakes []error) {
	requested := files.Requests()
	for _, file := range slices.Sorted(maps.Keys(files.Contents)) {
		if !sopsfile.IsOfflineEnvFile(file, files.Contents[file]) {
			continue
		}
		plaintext, err := sopsfile.Decrypt(ctx, file, files.Contents[file])
		if err != nil {
			continue
		}
		if _, err := meshjson.SelectValues(file, plaintext, requested); err != nil {
			mistakes = append(mistakes, err)
		}
	}
	return mistakes
}
