package scaffold

import (
	"cmp"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/modfile"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

func (p *project) configureBundleArtifact(markerFile, language string) error {
	p.From, p.artifact = markerFile, schema.Artifact{Kind: schema.KindBundle, Path: ".", Language: language}
	main := p.processes[p.mainProcess()]
	if p.workingDir = "/"; language == buildrules.Node {
		p.workingDir = path.Join("/app", p.member)
	} else if language == buildrules.Python {
		p.workingDir = "/app"
	} else {
		p.selectMainPackage(language, main.command)
	}
	source := p.concatenateSourceFiles(language)
	if p.startCommand = main.command; buildrules.NeedsBase(language) {
		p.chooseStartCommand(language, main)
	} else {
		p.artifact.Files = p.guessRuntimeFiles(language, source)
		p.enableCGOForSQLite(source)
	}
	if p.mainProcess() == webProcess || p.options.Port != 0 {
		p.expose(p.detectServer(p.startCommand, source))
	}
	if !buildrules.NeedsBase(language) && main.command != "" {
		if err := p.setProgramCommand(&p.container, main); err != nil {
			return err
		}
	}
	err := p.addMissingBuildSettings()
	if buildrules.NeedsBase(language) && len(p.Module.Inputs) > 0 {
		p.workingDir = "" // depends on the layout of the workspace
	}
	return err
}

// chooseStartCommand sets the entrypoint of a Node or Python bundle, unless the builder finds the same command in the project. A
// later commit can then change it.
func (p *project) chooseStartCommand(language string, main process) {
	command, pkg := main.command, p.readNodePackage()
	switch {
	case command != "":
	case language == buildrules.Python && p.framework.start != "":
		command = p.framework.start
	case language == buildrules.Python:
		command = p.pythonServerCommand()
	default:
		if command = cmp.Or(p.nxStartCommand(pkg), p.nodeStartCommand(pkg), p.commandFromDevScript(pkg)); command != "" {
			p.addWarning(`package.json has no "start" script for production, so the entrypoint is %q`, command)
		}
	}
	detected := format.ParseProcfile(p.readFileStart(procfileName)).Main()
	if command == "" && language == buildrules.Node && detected != "" {
		command = "npm start"
	}
	if command != "" && main.file != procfileName {
		p.artifact.Entrypoint = p.entrypoint(p.procfile.Before, command)
	}
	if p.startCommand = command; language == buildrules.Node {
		p.startCommand = buildrules.NodeCommand(cmp.Or(command, "npm start"), pkg.Scripts, nil)
	}
}

// enableCGOForSQLite sets "cgo" if the source imports a driver that needs it. If only go.mod names one, a
// dependency may import it, so the user must decide.
func (p *project) enableCGOForSQLite(source string) {
	goMod, drivers := p.readFileStart("go.mod"), buildrules.SQLiteDrivers()
	p.artifact.CGO = slices.ContainsFunc(drivers, func(driver string) bool { return strings.Contains(source, strconv.Quote(driver)) })
	if i := slices.IndexFunc(drivers, func(driver string) bool { return strings.Contains(goMod, driver+" ") }); i >= 0 && !p.artifact.CGO {
		p.addWarning(`go.mod requires %s; if the program opens SQLite databases with it, set "cgo": true`, drivers[i])
	}
}

// programs lists the directories of the Go main packages or Rust crates.
func (p *project) programs(language string) []string {
	var found []string
	if language == buildrules.Go {
		found = p.builder.GoPrograms()
	} else if !p.hasFile("src/main.rs") {
		for _, name := range p.glob("*/src/main.rs", "*/*/src/main.rs") {
			found = append(found, strings.TrimSuffix(name, "/src/main.rs"))
		}
	}
	return found
}

// selectMainPackage finds the Go main package or Rust crate to build. If it is in a subdirectory, its path
// becomes the artifact's "package" field.
func (p *project) selectMainPackage(language, command string) {
	found := slices.DeleteFunc(p.programs(language), auxiliary.MatchString)
	if len(found) == 0 || found[0] == "." {
		return
	}
	p.artifact.Package = found[0]
	for _, name := range []string{procfile.ProgramName(command), p.Module.Name, goModuleName(p.readFileStart("go.mod")), "server", "web", "api"} {
		if i := slices.IndexFunc(found, func(dir string) bool { return path.Base(dir) == name }); i >= 0 {
			p.artifact.Package = found[i]
			break
		}
	}
	p.otherPrograms = slices.DeleteFunc(slices.Clone(found), func(dir string) bool { return subpath.Within(p.artifact.Package, dir) })
	if len(found) > 1 {
		p.addWarning(`chose %s from the programs %s; change "package" for another`, p.artifact.Package, strings.Join(found, ", "))
	}
}

// guessRuntimeFiles guesses which of the project's top-level files and directories the program reads at run
// time. It looks for their names in the string literals of the source code.
func (p *project) guessRuntimeFiles(language, source string) []string {
	hasCode := map[string]bool{}
	for name := range p.files {
		top, _, _ := strings.Cut(name, "/")
		hasCode[top] = hasCode[top] || slices.Contains(extensions[language], path.Ext(name))
	}
	var files []string
	for _, top := range slices.Sorted(maps.Keys(hasCode)) {
		named := slices.ContainsFunc([]string{`"` + top + `"`, `"` + top + "/", `"./` + top + `"`, `"./` + top + "/"}, func(literal string) bool {
			return strings.Contains(source, literal)
		})
		if named && !hasCode[top] && !auxiliary.MatchString(top) && top != p.Module.Name && top != path.Base(p.artifact.Package) {
			files = append(files, top)
		}
	}
	return files
}

// addMissingBuildSettings repeatedly validates the generated module and fixes its errors. The possible fixes
// are enabling cgo and adding paths to "inputs". It stops when the module is valid or neither fix applies.
func (p *project) addMissingBuildSettings() error {
	for {
		switch problem, err := p.check(); {
		case err != nil:
			return err
		case problem.NeedsCGO && !p.artifact.CGO:
			p.artifact.CGO = true
		case !problem.NeedsInput || !p.addBuildInputs(problem.InputPath):
			return nil
		}
	}
}

// addBuildInputs adds missingPath to the "inputs" list in module.json. If missingPath is empty, it adds the
// files of the enclosing Go or Node workspace instead. It reports whether the list grew.
func (p *project) addBuildInputs(missingPath string) bool {
	dir, err := filepath.Abs(p.dir)
	root := buildrules.FindUpwards(dir, ".git")
	if err != nil || root == "" || path.IsAbs(missingPath) {
		return false
	}
	wanted := []string{filepath.Join(root, missingPath)}
	if missingPath == "" && p.hasFile("package.json") && p.artifact.Language != buildrules.Go {
		wanted = nodeWorkspaceFiles(dir)
	} else if missingPath == "" {
		wanted = workspaceFiles(dir)
	} else if len(p.Module.Inputs) == 0 { // if the module has no "inputs", missingPath is relative to its directory instead of the repository root
		wanted[0] = filepath.Join(dir, missingPath)
	}
	before := len(p.Module.Inputs)
	for _, name := range wanted {
		input, _ := filepath.Rel(root, name)
		if _, err := os.Stat(name); err == nil && name != dir && filepath.IsLocal(input) && !slices.Contains(p.Module.Inputs, filepath.ToSlash(input)) {
			p.Module.Inputs = append(p.Module.Inputs, filepath.ToSlash(input))
		}
	}
	return len(p.Module.Inputs) > before
}

// workspaceFiles finds the nearest go.work in dir or its parents. It returns the paths of go.work,
// go.work.sum and the workspace's module directories.
func workspaceFiles(dir string) []string {
	root := buildrules.FindUpwards(dir, "go.work")
	name := filepath.Join(root, "go.work")
	data, err := buildrules.ReadFile(name)
	if root == "" || err != nil {
		return nil
	}
	files := []string{name, name + ".sum"}
	if work, err := modfile.ParseWork(name, data, nil); err == nil {
		for _, use := range work.Use {
			files = append(files, filepath.Join(root, use.Path))
		}
	}
	return files
}
