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

// packagesDirectory holds the dependencies in the project layout, under [AppDirectory].
const packagesDirectory = ".packages"

const pythonShebang = "#!/usr/bin/env python3\n"

// chooseLayout returns the project's own files and its start command. Archives use the zipapp layout,
// and so do the containers that Mesh could build before it read start commands.
func (p *pythonProject) chooseLayout(j *Job) (Product, error) {
	projectFiles := maps.Clone(p.src)
	maps.DeleteFunc(projectFiles, func(name string, _ archive.Entry) bool { return strings.HasPrefix(name, wheels+"/") })
	plainLock := p.unhashed == nil && !strings.HasPrefix(p.hashed, generatedDirectory)
	if !p.Container || p.OwnBase && plainLock {
		product, err := p.zipappLayout(maps.Clone(projectFiles))
		if err != nil || !p.Container || p.OwnStart || product.Unclear == "" {
			if command := procfileCommand(projectFiles); p.Container && !p.OwnStart && command != "" {
				j.warn(`the bundle names a "base", so it starts %s and not %q; set "entrypoint" to choose`, mainFile, command)
			}
			p.zipapp = true
			return product, err
		}
	}
	return p.projectLayout(projectFiles)
}

func (p *pythonProject) scripts() map[string]string {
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

// zipappLayout is a directory that `python3 DIR` runs: the content of src/ if there is one.
func (p *pythonProject) zipappLayout(projectFiles source) (Product, error) {
	if projectFiles.hasDir("src") {
		files := projectFiles.match(p.Files...)
		projectFiles = projectFiles.subtree("src")
		maps.Copy(projectFiles, files)
	}
	product := Product{Entrypoint: []string{"python3", "/" + AppDirectory}}
	if len(p.Files) > 0 {
		product.WorkingDir = "/" + AppDirectory
	}
	switch scripts := p.scripts(); {
	case projectFiles.has(mainFile):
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

// projectLayout keeps the source as it is, and finds dependencies through the environment.
func (p *pythonProject) projectLayout(projectFiles source) (Product, error) {
	app, packages := "/"+AppDirectory, path.Join("/", AppDirectory, packagesDirectory)
	search := []string{app, packages}
	if projectFiles.hasDir("src") {
		search = slices.Insert(search, 1, app+"/src")
	}
	product := Product{WorkingDir: app, Path: []string{packages + "/bin"}, Env: []string{"PYTHONPATH=" + strings.Join(search, ":"), "PYTHONUNBUFFERED=1"}}
	command := p.startCommand()
	switch file := entryFile(command); {
	case command == "":
		product.Unclear = "there is no Procfile, " + strings.Join(pythonEntryFiles, ", ") + " or single script in pyproject.toml"
	case !projectFiles.contains(file):
		product.Unclear = fmt.Sprintf("the start command %q runs %s, which does not exist", command, file)
	default:
		product.setCommand(command)
		if server := applicationServer.FindStringSubmatch(command); server != nil && p.usesDefaultBase() && !p.OwnStart {
			p.addRequirements(server[1:])
		}
	}
	for name, target := range p.scripts() {
		text, err := launcherScript(name, target)
		if err != nil {
			return product, err
		}
		script := executableEntry(path.Join(packagesDirectory, "bin", path.Base(name)), pythonShebang+text)
		projectFiles[script.Name] = script
	}
	// PYTHONPATH alone does not process the .pth files that some packages install.
	projectFiles.addFile(packagesDirectory+"/sitecustomize.py", "import os\nimport site\n\nsite.addsitedir(os.path.dirname(__file__))\n")
	if name, version := p.name(), cmp.Or(p.Project.Version, p.Tool.Poetry.Version); name != "" && version != "" {
		// For importlib.metadata.version.
		projectFiles.addFile(fmt.Sprintf("%s/%s-%s.dist-info/METADATA", packagesDirectory, strings.ReplaceAll(name, "-", "_"), version),
			fmt.Sprintf("Metadata-Version: 2.1\nName: %s\nVersion: %s\n", name, version))
	}
	product.Entries = prefixEntries(projectFiles.entries(), AppDirectory, nil)
	return product, nil
}

func (p *pythonProject) name() string {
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
			if p.src.has(name) {
				return "python3 " + name
			}
		}
		if scripts := slices.Collect(maps.Keys(p.scripts())); len(scripts) == 1 { // ranks just after __main__.py
			return scripts[0]
		}
	}
	return ""
}

// launcherScript returns a program that calls the entry point of a script.
func launcherScript(name, target string) (string, error) {
	m := entryPoint.FindStringSubmatch(strings.TrimSpace(target))
	if m == nil {
		return "", fault.Failed(ReasonSource, "", "pyproject.toml: script %s: %q is not module:function", name, target)
	}
	return "import sys\nimport " + m[1] + "\n\nsys.exit(" + m[1] + "." + m[2] + "())\n", nil
}

func executableEntry(name, text string) archive.Entry {
	e := archive.Text(name, text)
	e.Kind = archive.Executable
	return e
}

// addInstalledPackages adds the installed packages to the project's own files.
func (p *pythonProject) addInstalledPackages(product Product, installed source) (Product, error) {
	if err := decodeJSON(installed, wheelReport, &product.Components); err != nil {
		return product, err
	}
	var names []string
	for i := range product.Components {
		c := &product.Components[i]
		c.Type, c.Name = "pypi", normalizePackageName(c.Name)
		names = append(names, c.Name)
	}
	if missing := p.missingRequirements(names); missing != "" {
		return product, fault.Failed(ReasonCompile, "add it to the dependencies, and check its environment markers against the Python version",
			"the project depends on %s, which pip did not install", missing)
	}
	all, dir := newSource(product.Entries), path.Join(AppDirectory, packagesDirectory)
	if p.zipapp {
		dir = AppDirectory
	}
	for _, e := range prefixEntries(installed.entries(), "", p.isPipLeftover) {
		name := e.Name
		if strings.HasPrefix(name, "bin/") {
			e = portableScript(installed, e)
		}
		e.Name = path.Join(dir, name)
		if p.zipapp && all.has(e.Name) && !slices.Contains(names, p.name()) {
			return product, fault.Failed(ReasonSource, "rename the project's file", "a dependency also installs %s", name)
		}
		all[e.Name] = e
	}
	product.Entries = all.entries()
	return product, nil
}

// isPipLeftover reports whether an installed file depends on where pip ran.
func (p *pythonProject) isPipLeftover(name string) bool {
	return name == wheelReport || p.zipapp && strings.HasPrefix(name, "bin/") || strings.HasSuffix(name, ".dist-info/RECORD") || strings.Contains("/"+name, "/__pycache__/")
}

// portableScript replaces the path of the installing interpreter in a script's first line.
func portableScript(installed source, e archive.Entry) archive.Entry {
	if e.Size > 1<<20 {
		return e
	}
	data, _ := installed.read(e.Name) // packing reports an unreadable file
	if first, rest, _ := strings.Cut(string(data), "\n"); strings.HasPrefix(first, "#!") && strings.Contains(first, "python") {
		return executableEntry(e.Name, pythonShebang+rest)
	}
	return e
}
