package compile

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/fault"
)

// packagesDirectory is the directory under [AppDirectory] for installed dependencies that are found through
// PYTHONPATH.
const packagesDirectory = ".packages"

const pythonShebang = "#!/usr/bin/env python3\n"

// arrangeProjectFiles returns the bundle's own files and its start command. It normally keeps the project's
// directory layout.
//
// A bundle that runs outside a container is instead rearranged so that `python3 DIR` runs it. For
// compatibility with older Mesh releases, so are some container bundles that set their own base image.
func (p *pythonProject) arrangeProjectFiles(j *Job) (Product, error) {
	projectFiles := maps.Clone(p.src)
	maps.DeleteFunc(projectFiles, func(name string, _ archive.Entry) bool { return strings.HasPrefix(name, wheels+"/") })
	plainLock := p.unhashed == nil && !strings.HasPrefix(p.hashed, generatedDirectory)
	if !p.Container || p.OwnBase && plainLock {
		product, err := p.arrangeAsZipappDirectory(maps.Clone(projectFiles))
		if err != nil || !p.Container || p.OwnStart || product.Unclear == "" {
			if command := procfileCommand(projectFiles); p.Container && !p.OwnStart && command != "" {
				j.addWarning(`because the bundle sets "base", it starts %s instead of %q; set "entrypoint" to choose`, mainFile, command)
			}
			p.zipapp = true
			return product, err
		}
	}
	return p.arrangeWithPythonPath(projectFiles)
}

func (p *pythonProject) consoleScripts() map[string]string {
	if len(p.Project.Scripts) > 0 {
		return p.Project.Scripts
	}
	scripts := map[string]string{}
	for name, target := range p.Tool.Poetry.Scripts {
		if target, ok := target.(string); ok {
			scripts[name] = target
		}
	}
	return scripts
}

// arrangeAsZipappDirectory arranges the project so that `python3 DIR` runs it. If the project has a src/
// directory, its content becomes the top level.
func (p *pythonProject) arrangeAsZipappDirectory(projectFiles sourceFiles) (Product, error) {
	if projectFiles.hasDir("src") {
		files := projectFiles.matchingFiles(p.Files...)
		projectFiles = projectFiles.subtree("src")
		maps.Copy(projectFiles, files)
	}
	product := Product{Entrypoint: []string{"python3", "/" + AppDirectory}}
	if len(p.Files) > 0 {
		product.WorkingDir = "/" + AppDirectory
	}
	switch scripts := p.consoleScripts(); {
	case projectFiles.hasFile(mainFile):
	case len(scripts) == 1:
		for name, target := range scripts {
			text, err := launcherScript(name, target)
			if err != nil {
				return product, err
			}
			projectFiles.addFile(mainFile, text)
		}
	default:
		product.Entrypoint, product.Unclear = nil, "there is no "+mainFile+", and pyproject.toml does not name exactly one script"
	}
	product.Entries = prefixEntries(projectFiles.entries(), AppDirectory, nil)
	return product, nil
}

// arrangeWithPythonPath keeps the project's source layout, and sets PYTHONPATH and PATH so that its
// dependencies are found.
func (p *pythonProject) arrangeWithPythonPath(projectFiles sourceFiles) (Product, error) {
	app, packages := "/"+AppDirectory, path.Join("/", AppDirectory, packagesDirectory)
	search := []string{app, packages}
	if projectFiles.hasDir("src") {
		search = slices.Insert(search, 1, app+"/src")
	}
	product := Product{WorkingDir: app, Path: []string{packages + "/bin"}, Env: []string{"PYTHONPATH=" + strings.Join(search, ":"), "PYTHONUNBUFFERED=1"}}
	command := p.startCommand()
	switch file := scriptFileInCommand(command); {
	case command == "":
		product.Unclear = "there is no Procfile, " + strings.Join(pythonEntryFiles, ", ") + " or single script in pyproject.toml"
	case !projectFiles.hasFileOrDir(file):
		product.Unclear = fmt.Sprintf("the start command %q runs %s, which does not exist", command, file)
	default:
		product.setStartCommand(command)
		if server := applicationServer.FindStringSubmatch(command); server != nil && p.usesDefaultBaseImage() && !p.OwnStart {
			p.addRequirements(server[1:])
		}
	}
	for name, target := range p.consoleScripts() {
		text, err := launcherScript(name, target)
		if err != nil {
			return product, err
		}
		script := executableEntry(path.Join(packagesDirectory, "bin", path.Base(name)), pythonShebang+text)
		projectFiles[script.Name] = script
	}
	// Python ignores .pth files in PYTHONPATH directories, and some packages need them. Add a
	// sitecustomize.py that loads them.
	projectFiles.addFile(packagesDirectory+"/sitecustomize.py", "import os\nimport site\n\nsite.addsitedir(os.path.dirname(__file__))\n")
	if name, version := p.normalizedName(), cmp.Or(p.Project.Version, p.Tool.Poetry.Version); name != "" && version != "" {
		// Write package metadata, so that the application can look up its own version with
		// importlib.metadata.
		projectFiles.addFile(fmt.Sprintf("%s/%s-%s.dist-info/METADATA", packagesDirectory, strings.ReplaceAll(name, "-", "_"), version),
			fmt.Sprintf("Metadata-Version: 2.1\nName: %s\nVersion: %s\n", name, version))
	}
	product.Entries = prefixEntries(projectFiles.entries(), AppDirectory, nil)
	return product, nil
}

func (p *pythonProject) normalizedName() string {
	return normalizePackageName(cmp.Or(p.Project.Name, p.Tool.Poetry.Name))
}

var (
	pythonEntryFiles  = []string{mainFile, "main.py", "app.py", "server.py"}
	environmentRunner = regexp.MustCompile(`\b(uv|poetry|pipenv) run\s+(--(frozen|locked|no-sync|no-dev)?\s+)*`)
	applicationServer = regexp.MustCompile(`^(gunicorn|uvicorn|hypercorn|daphne|flask) `)
	entryPoint        = regexp.MustCompile(`^([A-Za-z_][\w.]*):([A-Za-z_][\w.]*)$`)
)

func (p *pythonProject) startCommand() string {
	if command := environmentRunner.ReplaceAllString(procfileCommand(p.src), ""); command != "" {
		if program, _, _ := strings.Cut(command, " "); strings.HasSuffix(program, ".py") {
			return "python3 " + command
		}
		return command
	}
	for _, file := range pythonEntryFiles {
		for _, name := range []string{file, "src/" + file} {
			if p.src.hasFile(name) {
				return "python3 " + name
			}
		}
		if scripts := slices.Collect(maps.Keys(p.consoleScripts())); len(scripts) == 1 { // a sole console script beats every entry file except __main__.py
			return scripts[0]
		}
	}
	return ""
}

// launcherScript returns Python source that calls a console script's entry point, given as "module:function".
func launcherScript(name, target string) (string, error) {
	m := entryPoint.FindStringSubmatch(strings.TrimSpace(target))
	if m == nil {
		return "", fault.Failed(ReasonSource, "", "pyproject.toml: script %s: entry point %q must have the form module:function", name, target)
	}
	return "import sys\nimport " + m[1] + "\n\nsys.exit(" + m[1] + "." + m[2] + "())\n", nil
}

func executableEntry(name, text string) archive.Entry {
	e := archive.Text(name, text)
	e.Kind = archive.Executable
	return e
}

// addInstalledPackages adds the installed packages to the project's own files.
func (p *pythonProject) addInstalledPackages(product Product, installed sourceFiles) (Product, error) {
	if err := decodeJSON(installed, wheelReport, &product.Components); err != nil {
		return product, err
	}
	var names []string
	for i := range product.Components {
		c := &product.Components[i]
		c.Type, c.Name = "pypi", normalizePackageName(c.Name)
		names = append(names, c.Name)
	}
	if missing := p.joinMissingPackageNames(names); missing != "" {
		return product, fault.Failed(ReasonCompile, "add it to the dependencies, and check its environment markers against the Python version",
			"the project depends on %s, which pip did not install", missing)
	}
	all, dir := newSourceFiles(product.Entries), path.Join(AppDirectory, packagesDirectory)
	if p.zipapp {
		dir = AppDirectory
	}
	for _, e := range prefixEntries(installed.entries(), "", p.isNonReproduciblePipFile) {
		name := e.Name
		if strings.HasPrefix(name, "bin/") {
			e = withPortableShebang(installed, e)
		}
		e.Name = path.Join(dir, name)
		if p.zipapp && all.hasFile(e.Name) && !slices.Contains(names, p.normalizedName()) {
			return product, fault.Failed(ReasonSource, "rename the project's file",
				"file conflict: the project contains %s, which a dependency also installs", name)
		}
		all[e.Name] = e
	}
	product.Entries = all.entries()
	return product, nil
}

// isNonReproduciblePipFile reports whether an installed file must be left out of the bundle, because its
// content depends on the build environment.
func (p *pythonProject) isNonReproduciblePipFile(name string) bool {
	return name == wheelReport || p.zipapp && strings.HasPrefix(name, "bin/") || strings.HasSuffix(name, ".dist-info/RECORD") ||
		strings.Contains("/"+name, "/__pycache__/")
}

// withPortableShebang replaces the build-time interpreter path in a Python script's shebang with /usr/bin/env
// python3.
func withPortableShebang(installed sourceFiles, e archive.Entry) archive.Entry {
	if e.Size > 1<<20 {
		return e
	}
	data, _ := installed.read(e.Name) // a read error is reported later, when the bundle's tar is written
	if first, rest, _ := strings.Cut(string(data), "\n"); strings.HasPrefix(first, "#!") && strings.Contains(first, "python") {
		return executableEntry(e.Name, pythonShebang+rest)
	}
	return e
}
