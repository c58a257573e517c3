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
	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
)

// packagesDirectory is the directory under [AppDirectory] for installed dependencies that are found through
// PYTHONPATH.
const packagesDirectory = ".packages"

const pythonShebang = "#!/usr/bin/env python3\n"

// arrangeProjectFiles returns the project's files as they will appear in the bundle, and the start command.
// It normally keeps the project's directory layout.
//
// If the bundle runs outside a container, the files are rearranged so that `python3 DIR` starts it. A container
// bundle with its own base image and a plain lock also gets that layout, unless it runs the Procfile's command.
func (p *pythonProject) arrangeProjectFiles() (Product, error) {
	projectFiles := maps.Clone(p.src)
	maps.DeleteFunc(projectFiles, func(name string, _ archive.Entry) bool { return strings.HasPrefix(name, wheels+"/") })
	plainLock := p.unhashed == nil && !strings.HasPrefix(p.hashed, generatedDirectory)
	runsProcfile := !p.OwnStart && procfileCommand(projectFiles) != ""
	if !p.Container || (p.OwnBase && plainLock && !runsProcfile) {
		product, err := p.layOutAsRunnableDirectory(maps.Clone(projectFiles))
		if err != nil || !p.Container || p.OwnStart || product.Unclear == "" {
			p.zipapp = true
			return product, err
		}
	}
	return p.layOutBundleUsingPythonPath(projectFiles)
}

func (p *pythonProject) scriptEntryPointsFromPyproject() map[string]string {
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

// layOutAsRunnableDirectory arranges the project's files so that `python3 DIR` runs it. If the project has a
// src/ directory, the files in it move to the top level.
func (p *pythonProject) layOutAsRunnableDirectory(projectFiles sourceFiles) (Product, error) {
	if projectFiles.hasDir("src") {
		files := projectFiles.matchingFiles(p.Files...)
		projectFiles = projectFiles.subtree("src")
		maps.Copy(projectFiles, files)
	}
	product := Product{Entrypoint: []string{"python3", "/" + AppDirectory}}
	if len(p.Files) > 0 {
		product.WorkingDir = "/" + AppDirectory
	}
	switch scripts := p.scriptEntryPointsFromPyproject(); {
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

// layOutBundleUsingPythonPath keeps the project's source layout, and sets PYTHONPATH and PATH so that its
// dependencies are found.
func (p *pythonProject) layOutBundleUsingPythonPath(projectFiles sourceFiles) (Product, error) {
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
	for name, target := range p.scriptEntryPointsFromPyproject() {
		text, err := launcherScript(name, target)
		if err != nil {
			return product, err
		}
		script := executableArchiveEntry(path.Join(packagesDirectory, "bin", path.Base(name)), pythonShebang+text)
		projectFiles[script.Name] = script
	}
	// Python ignores .pth files in PYTHONPATH directories, and some packages need them. Add a
	// sitecustomize.py that loads them.
	projectFiles.addFile(packagesDirectory+"/sitecustomize.py", "import os\nimport site\n\nsite.addsitedir(os.path.dirname(__file__))\n")
	if name, version := p.normalizedProjectName(), cmp.Or(p.Project.Version, p.Tool.Poetry.Version); name != "" && version != "" {
		// Write package metadata, so that the application can look up its own version with
		// importlib.metadata.
		projectFiles.addFile(fmt.Sprintf("%s/%s-%s.dist-info/METADATA", packagesDirectory, strings.ReplaceAll(name, "-", "_"), version),
			fmt.Sprintf("Metadata-Version: 2.1\nName: %s\nVersion: %s\n", name, version))
	}
	product.Entries = prefixEntries(projectFiles.entries(), AppDirectory, nil)
	return product, nil
}

func (p *pythonProject) normalizedProjectName() string {
	return format.PythonPackageName(cmp.Or(p.Project.Name, p.Tool.Poetry.Name))
}

var (
	pythonEntryFiles  = []string{mainFile, "main.py", "app.py", "server.py"}
	applicationServer = regexp.MustCompile(`^(gunicorn|uvicorn|hypercorn|daphne|flask) `)
	entryPoint        = regexp.MustCompile(`^([A-Za-z_][\w.]*):([A-Za-z_][\w.]*)$`)
)

func (p *pythonProject) startCommand() string {
	if command := buildrules.PythonCommand(procfileCommand(p.src)); command != "" {
		return command
	}
	for _, file := range pythonEntryFiles {
		for _, name := range []string{file, "src/" + file} {
			if p.src.hasFile(name) {
				return "python3 " + name
			}
		}
		if scripts := slices.Collect(maps.Keys(p.scriptEntryPointsFromPyproject())); len(scripts) == 1 { // if there is exactly one console script, only __main__.py takes precedence over it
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

func executableArchiveEntry(name, text string) archive.Entry {
	e := archive.Text(name, text)
	e.Kind = archive.Executable
	return e
}

// addPipPackagesToBundle adds the packages that pip installed to product, which already contains the
// project's own files.
func (p *pythonProject) addPipPackagesToBundle(product Product, installed sourceFiles) (Product, error) {
	if err := readRequiredJSONFile(installed, wheelReport, &product.Components); err != nil {
		return product, err
	}
	var names []string
	for i := range product.Components {
		c := &product.Components[i]
		c.Type, c.Name = "pypi", format.PythonPackageName(c.Name)
		names = append(names, c.Name)
	}
	if missing := p.formatMissingPackageNames(names); missing != "" {
		return product, fault.Failed(ReasonCompile, "add it to the dependencies, and check its environment markers against the Python version",
			"the project depends on %s, which pip did not install", missing)
	}
	all, dir := newSourceFiles(product.Entries), path.Join(AppDirectory, packagesDirectory)
	if p.zipapp {
		dir = AppDirectory
	}
	fromPip := map[string]bool{}
	product.IsDependency = func(name string) bool { return fromPip[name] }
	for _, e := range prefixEntries(installed.entries(), "", p.isNonReproduciblePipFile) {
		name := e.Name
		if strings.HasPrefix(name, "bin/") {
			e = withPortableShebang(installed, e)
		}
		e.Name = path.Join(dir, name)
		if p.zipapp && all.hasFile(e.Name) && !slices.Contains(names, p.normalizedProjectName()) {
			return product, fault.Failed(ReasonSource, "rename the project's file",
				"file conflict: the project contains %s, which a dependency also installs", name)
		}
		all[e.Name] = e
		fromPip[e.Name] = true
	}
	product.Entries = all.entries()
	return product, nil
}

// isNonReproduciblePipFile reports whether an installed file must be left out of the bundle, because its
// content depends on the build environment.
func (p *pythonProject) isNonReproduciblePipFile(name string) bool {
	return name == wheelReport || (p.zipapp && strings.HasPrefix(name, "bin/")) || strings.HasSuffix(name, ".dist-info/RECORD") ||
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
		return executableArchiveEntry(e.Name, pythonShebang+rest)
	}
	return e
}
