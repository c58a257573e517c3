package scaffold

import (
	"cmp"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/modfile"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/schema"
)

func (p *project) configureBundleArtifact(markerFile, language string) error {
	p.From, p.artifact = markerFile, schema.Artifact{Kind: schema.KindBundle, Path: ".", Language: language}
	p.warnOfUnusedDockerfiles()
	processes, main := buildrules.ParseProcfile(p.readFileStart("Procfile"))
	for _, name := range slices.Sorted(maps.Keys(processes)) {
		if name != main {
			p.addWarning(`the Procfile's %q process is not started; add a container with its own "entrypoint" for it`, name)
		}
	}
	command, workingDir := processes[main], "/"
	if buildrules.NeedsBase(language) {
		workingDir = "/app"
	} else {
		p.selectMainPackage(language, command)
	}
	source := p.concatenateSourceFiles(language)
	switch language {
	case buildrules.Go, buildrules.Rust:
		p.artifact.Files = p.guessRuntimeFiles(language, source)
		p.enableCGOForSQLite(source)
	case buildrules.Node:
		pkg := p.readNodePackage()
		if command == "" {
			if command = p.commandFromDevScript(pkg); command != "" {
				p.artifact.Entrypoint = strings.Fields(command)
				p.addWarning(`package.json has no "start" script, so the entrypoint is %q`, command)
			}
		}
		command += " " + pkg.Scripts["start"]
	case buildrules.Python:
		if command == "" {
			command = p.pythonServerCommand()
			p.artifact.Entrypoint = strings.Fields(command)
		}
	}
	if main == "" || main == "web" || p.options.Port != 0 {
		p.expose(p.detectListener(command, source))
	}
	if !buildrules.NeedsBase(language) {
		p.setArgumentsFromProcfile(command)
	}
	err := p.addMissingBuildSettings()
	if buildrules.NeedsBase(language) && len(p.Module.Inputs) > 0 {
		workingDir = "" // depends on the layout of the workspace
	}
	p.mountDataDirectory(source, workingDir, func(string) bool { return true })
	return err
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

// selectMainPackage finds the Go main package or Rust crate to build. If it is in a subdirectory, its path
// becomes the artifact's "package" field.
func (p *project) selectMainPackage(language, command string) {
	var found []string
	if language == buildrules.Go {
		found = p.builder.GoPrograms()
	} else if !p.hasFile("src/main.rs") {
		for _, name := range p.glob("*/src/main.rs", "*/*/src/main.rs") {
			found = append(found, strings.TrimSuffix(name, "/src/main.rs"))
		}
	}
	found = slices.DeleteFunc(found, auxiliary.MatchString)
	if len(found) == 0 || found[0] == "." {
		return
	}
	p.artifact.Package = found[0]
	program, _, _ := strings.Cut(command, " ")
	for _, name := range []string{path.Base(program), p.Module.Name, goModuleName(p.readFileStart("go.mod")), "server", "web", "api"} {
		if i := slices.IndexFunc(found, func(dir string) bool { return path.Base(dir) == name }); i >= 0 {
			p.artifact.Package = found[i]
			break
		}
	}
	p.otherPrograms = slices.DeleteFunc(slices.Clone(found), func(dir string) bool { return isWithin(p.artifact.Package, dir) })
	if len(found) > 1 {
		p.addWarning(`chose %s from the programs %s; change "package" for another`, p.artifact.Package, strings.Join(found, ", "))
	}
}

// setArgumentsFromProcfile sets the container's arguments from a Procfile command. It warns instead if the
// command needs a shell or a toolchain, which a compiled program's image lacks.
func (p *project) setArgumentsFromProcfile(command string) {
	port := p.container.Env["PORT"]
	command = strings.NewReplacer("$PORT", port, "${PORT}", port).Replace(command)
	switch words := strings.Fields(command); {
	case len(words) < 2:
	case strings.ContainsAny(command, "$&|;<>'\"`\\") || strings.Contains(words[0], "=") || words[0] == "go" || words[0] == "cargo":
		p.addWarning(`the Procfile's command needs a shell or a toolchain; put its arguments in the container's "command"`)
	default:
		p.container.Command = words[1:]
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

var webApplication = regexp.MustCompile(`(?m)^(\w+)(?:: *\w+)? *= *(?:\w+\.)?(Flask|FastAPI|Starlette|get_wsgi_application)\(`)

// pythonServerCommand returns the command that serves the project's WSGI or ASGI application. It returns ""
// if there is no such application, or if the project has its own entry point.
func (p *project) pythonServerCommand() string {
	declared := strings.ToLower(p.readFileStart("requirements.txt") + p.readFileStart("pyproject.toml"))
	if p.hasFile("__main__.py") || strings.Contains(declared, ".scripts]") {
		return ""
	}
	port := strconv.Itoa(cmp.Or(p.options.Port, defaultPort))
	for _, file := range p.sourceFiles(buildrules.Python) {
		text := p.readFileStart(file)
		m := webApplication.FindStringSubmatch(text)
		if m == nil {
			continue
		}
		if (file == "app.py" || file == "main.py") && strings.Contains(text, "0.0.0.0") {
			return "" // the script starts its own server
		}
		module := strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(file, "src/"), ".py"), "/__init__")
		target := strings.ReplaceAll(module, "/", ".") + ":" + m[1]
		if m[2] == "FastAPI" || m[2] == "Starlette" {
			if !strings.Contains(declared, "uvicorn") && !strings.Contains(declared, "fastapi[") {
				p.addWarning("the entrypoint uses uvicorn; add it to the project's dependencies")
			}
			return "uvicorn " + target + " --host 0.0.0.0 --port " + port
		}
		if strings.Contains(declared, "gunicorn") {
			return "gunicorn " + target + " --bind 0.0.0.0:" + port
		}
		p.addWarning("the entrypoint uses the framework's development server; use gunicorn in production")
		if m[2] == "Flask" {
			return "flask --app " + target + " run --host 0.0.0.0 --port " + port
		}
		return "python3 manage.py runserver --noreload 0.0.0.0:" + port
	}
	return ""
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
// files of the enclosing Go workspace instead. It reports whether the list grew.
func (p *project) addBuildInputs(missingPath string) bool {
	dir, err := filepath.Abs(p.dir)
	root := buildrules.FindUpwards(dir, ".git")
	if err != nil || root == "" || path.IsAbs(missingPath) {
		return false
	}
	wanted := []string{filepath.Join(root, missingPath)}
	if missingPath == "" {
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
