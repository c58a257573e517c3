package scaffold

import (
	"cmp"
	_ "embed"
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/format"
	"github.com/mesh-control/mesh/internal/project/langversion"
)

// djangoSettings wraps a project's settings. They are code, so only running them shows where the data and the static files are.
//
//go:embed mesh_settings.py
var djangoSettings string

// DjangoSettingsModule is the generated module that imports a project's own settings.
const DjangoSettingsModule = "mesh_settings"

var (
	settingsModule = regexp.MustCompile(`DJANGO_SETTINGS_MODULE["'\], =\s]+["']([\w.]+)["']`)
	pythonName     = regexp.MustCompile(`^[\w.]+$`)
	pinnedDjango   = regexp.MustCompile(`^(?:[=~]=|~)?(\d+\.\d+)`)
	// newestPython holds the newest Python that each older Django supports.
	newestPython = variables{
		"2.2": "3.9", "3.0": "3.9", "3.1": "3.9", "3.2": "3.10", "4.0": "3.10", "4.1": "3.11", "4.2": "3.12", "5.0": "3.12",
		"5.1": "3.13", "5.2": "3.14", "6.0": "3.14",
	}
	djangoRelease = regexp.MustCompile(`using Django (\d+\.\d+)`)
)

// preferredPython limits the version for a project's lock file, which may be empty, to what its requirements and its Django support.
func (p *project) preferredPython(locked string) string {
	isPinned := func(r format.Requirement) bool { return strings.HasPrefix(r.Versions, "==") }
	version := cmp.Or(locked, langversion.Default(buildrules.Python))
	if locked == "" && slices.ContainsFunc(p.pythonRequirements(), isPinned) {
		version = langversion.EstablishedPython
	}
	if limit := newestPython[p.djangoRelease]; limit != "" && langversion.IsOlder(limit, version) {
		return limit
	}
	return version
}

func pythonModule(file string) string {
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(file, "src/"), ".py"), "/__init__"), "/", ".")
}

var (
	fixedDebug     = regexp.MustCompile(`(?m)^DEBUG *= *True\b`)
	copiesProject  = regexp.MustCompile(`(?im)^\s*(COPY|ADD) +(--\S+ +)*\./? `)
	plainDjangoCMD = regexp.MustCompile(`^((?:gunicorn|uvicorn|daphne) [\w :.=/-]+)$`)
	mediaDirectory = regexp.MustCompile(`["\s](/[\w/-]+/media)["/\s]`)
)

// prepareDjangoImage leaves the settings to the project's Dockerfile, unless that only starts a server with those for development.
func (p *project) prepareDjangoImage(storage Storage) {
	dockerfile, module := p.readCode(p.From), firstGroup(settingsModule, p.readFileStart("manage.py"))
	command := firstGroup(plainDjangoCMD, p.startCommand)
	choosesSettings := strings.Contains(dockerfile, "DJANGO_SETTINGS_MODULE") || p.declaredDjangoSettings() != ""
	canExtend := command != "" && len(p.image.Entrypoint) == 0 &&
		copiesProject.MatchString(dockerfile) && rootUser.MatchString(storage.User) && p.processes[webProcess].command == ""
	if canExtend && !choosesSettings && fixedDebug.MatchString(p.readCode(strings.ReplaceAll(module, ".", "/")+".py")) {
		p.extendDjangoSettings("manage.py", module)
		if p.rowApplies = true; p.procfile.Before != "" {
			p.container.Command = p.entrypoint(p.procfile.Before, command)
			p.addDecision("module.json repeats the CMD of %s, to collect the static files first; change the command there", p.From)
		}
		return
	}
	if dir := firstGroup(mediaDirectory, p.finalStage); dir != "" && !p.hasProjectFilesIn(dir, p.workingDir) {
		p.mountVolume(dir)
	}
	p.addDecision("the Dockerfile decides Django's settings; check DEBUG, ALLOWED_HOSTS, the database and that static files are served")
}

func (p *project) declaredDjangoSettings() string {
	return cmp.Or(p.platform.env["DJANGO_SETTINGS_MODULE"], p.options.Variables["DJANGO_SETTINGS_MODULE"])
}

func (p *project) prepareDjango() error {
	if p.ownImage {
		return nil
	}
	p.djangoRelease = firstGroup(pinnedDjango, p.pythonRequirement("django").Versions)
	manage := cmp.Or(p.glob("manage.py", "src/manage.py")...)
	module := cmp.Or(pythonName.FindString(p.declaredDjangoSettings()), firstGroup(settingsModule, p.readFileStart(manage)))
	if manage == "" || module == "" {
		if p.processes[webProcess].command == "" {
			return errors.New("found Django, but no manage.py that names its settings; launch the directory that has one, or add a Procfile")
		}
		p.framework.migration, p.framework.sqlite = "", nil
		p.addDecision("no manage.py names Django's settings, so only the Procfile can migrate the database and collect the static files")
		return nil
	}
	settings := p.extendDjangoSettings(manage, module)
	if p.glob("requirements.txt", "pyproject.toml", "setup.py", "Pipfile") == nil {
		p.djangoRelease = firstGroup(djangoRelease, settings)
		p.generateDjangoRequirements(p.djangoRelease)
	}
	if p.processes[webProcess].command == "" {
		p.framework.start = p.djangoServerCommand(manage)
	}
	return nil
}

// extendDjangoSettings generates production settings on top of a module, and returns the text of the project's own.
func (p *project) extendDjangoSettings(manage, module string) string {
	file := path.Join(path.Dir(manage), strings.ReplaceAll(module, ".", "/"))
	isDevelopment := slices.Contains([]string{"dev", "development", "local", "base"}, path.Base(file))
	if production := p.glob(path.Dir(file)+"/prod.py", path.Dir(file)+"/production.py"); production != nil && isDevelopment {
		module = pythonModule(production[0])
	}
	if name := DjangoSettingsModule + ".py"; !p.hasFile(name) {
		p.Files[name] = []byte(strings.Replace(djangoSettings, "PROJECT_SETTINGS", module, 1))
		p.addWarning("%s extends %s: it turns DEBUG off, accepts the module's host names, sets the database and serves the static files", name, module)
	}
	row, settings := &p.framework, p.readCode(path.Dir(file)+"/*.py", file+"/*.py")
	row.env = variables{"DJANGO_SETTINGS_MODULE": DjangoSettingsModule, "MESH_HOST": routeHost, "DEBUG": "0", "DJANGO_DEBUG": "0"}
	row.migration = strings.Replace(row.migration, "manage.py", manage, 1)
	if strings.Contains(settings, "django.contrib.staticfiles") {
		p.procfile.Before = "python3 " + manage + " collectstatic --noinput"
	}
	if strings.Contains(settings, "MEDIA_ROOT") {
		row.env["MESH_DATA"], row.data = dataDirectory, []string{dataDirectory}
		p.addDecision("uploads are stored in %s/media, which nothing serves, as they may be private; add a view for MEDIA_URL", dataDirectory)
	}
	return settings
}

// generateDjangoRequirements serves a project straight from django-admin startproject, which lists no dependencies.
func (p *project) generateDjangoRequirements(release string) {
	text := strings.TrimSuffix("Django~="+release+".0", "~=.0") + "\ngunicorn\n"
	p.dependencies["gunicorn"] = "requirements.txt"
	if slices.Contains(p.options.Databases, "postgresql") {
		text, p.dependencies["psycopg"] = text+"psycopg[binary]\n", "requirements.txt"
	}
	if listed := p.glob("requirements/prod*.txt", "requirements/base.txt"); listed != nil {
		text = "-r " + listed[0] + "\ngunicorn\n"
	}
	p.Files["requirements.txt"] = []byte(text)
	p.addDecision("the project has no requirements.txt, so it gets one with: %s; add any other packages", strings.Join(strings.Fields(text), " "))
}

func (p *project) djangoServerCommand(manage string) string {
	wsgi, asgi := p.glob(path.Join(path.Dir(manage), "*/wsgi.py")), p.glob(path.Join(path.Dir(manage), "*/asgi.py"))
	switch {
	case asgi != nil && p.dependsOn("daphne"):
		return "daphne --bind 0.0.0.0 --port $PORT " + pythonModule(asgi[0]) + ":application"
	case asgi != nil && p.dependsOn("uvicorn"):
		return "uvicorn " + pythonModule(asgi[0]) + ":application --host 0.0.0.0 --port $PORT"
	case wsgi != nil && p.dependsOn("gunicorn"):
		return "gunicorn " + pythonModule(wsgi[0]) + ":application --bind 0.0.0.0:$PORT"
	}
	p.addDecision(developmentServerNote)
	return "python3 " + manage + " runserver --noreload 0.0.0.0:$PORT"
}

const developmentServerNote = "the entrypoint uses the framework's development server; for production, add gunicorn to the dependencies"

// applicationPatterns match the definition of a WSGI or ASGI application: an object, the result of a factory, or the factory.
var applicationPatterns = []*regexp.Regexp{
	regexp.MustCompile(`(?m)^(\w+)(?:: *\w+)? *= *(?:\w+\.)?(?:Flask|FastAPI|Starlette)\(`),
	regexp.MustCompile(`(?m)^(app|application)(?:: *\w+)? *= *\w+_app\w*\(`),
	regexp.MustCompile(`(?m)^def ((?:create|make)_app\()`),
}

// findPythonApplication returns the application as MODULE:NAME or MODULE:FACTORY(), and its file. No manifest declares it.
func (p *project) findPythonApplication() (target, file string) {
	for _, pattern := range applicationPatterns {
		for _, file := range p.sourceFiles(buildrules.Python) {
			if name := firstGroup(pattern, p.readFileStart(file)); name != "" {
				return pythonModule(file) + ":" + strings.Replace(name, "(", "()", 1), file
			}
		}
	}
	return "", ""
}

// pythonServerCommand returns the command that serves the project's WSGI or ASGI application. It returns ""
// if there is no such application, or if the project has its own entry point.
func (p *project) pythonServerCommand() string {
	pyproject := p.readPyproject()
	hasScripts := len(pyproject.Project.Scripts)+len(pyproject.Tool.Poetry.Scripts) > 0
	target, file := p.findPythonApplication()
	text := p.readFileStart(file)
	startsItself := (file == "app.py" || file == "main.py") && strings.Contains(text, "0.0.0.0") && !p.dependsOn("gunicorn")
	switch {
	case target == "", startsItself, p.hasFile("__main__.py"), hasScripts:
	case p.dependsOn("fastapi", "starlette", "uvicorn") && !strings.Contains(text, "Flask("):
		if !p.dependsOn("uvicorn") && len(p.pythonRequirement("fastapi").Extras) == 0 {
			p.addDecision("the entrypoint uses uvicorn; add it to the project's dependencies")
		}
		return "uvicorn " + strings.Replace(target, "()", " --factory", 1) + " --host 0.0.0.0 --port $PORT"
	case p.dependsOn("gunicorn"):
		return "gunicorn " + quoteFactory(target) + " --bind 0.0.0.0:$PORT"
	case p.dependsOn("flask") || strings.Contains(text, "Flask("):
		p.addDecision(developmentServerNote)
		return "flask --app " + quoteFactory(target) + " run --host 0.0.0.0 --port $PORT"
	}
	return ""
}

func quoteFactory(target string) string { return strings.Replace(target, "()", "'()'", 1) }
