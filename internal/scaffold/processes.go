package scaffold

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/buildrules"
	"github.com/mesh-control/mesh/schema"
)

const webProcess, releaseProcess = "web", "release"

// process is a command that the project declares.
type process struct {
	command, file string
	replacesCMD   bool // it is passed to the image's entrypoint
	manual        bool // it runs only on request
}

// oneOffProcesses are the usual names of the Procfile lines that exit, and would fail a release as containers.
var oneOffProcesses = []string{"console", "shell", "rake", "migrate", "seed", "postdeploy"}

func (p *project) readProcfile() error {
	for i, line := range strings.Split(strings.TrimPrefix(p.readFileStart("Procfile"), "\ufeff"), "\n") {
		commands, _ := buildrules.ParseProcfile(line)
		if len(commands) == 0 && strings.TrimSpace(line) != "" && !commentLine.MatchString(line) {
			return fmt.Errorf("line %d of the Procfile is not NAME: COMMAND; correct it, or start it with #", i+1)
		}
		for name, command := range commands {
			if p.processes[name].command != "" {
				return fmt.Errorf("line %d of the Procfile repeats the process %s; give it another name", i+1, name)
			}
			p.processes[name] = process{command: command, file: "Procfile", manual: slices.Contains(oneOffProcesses, name)}
		}
	}
	return nil
}

// otherContainers returns the names of the long-running processes other than web.
func (p *project) otherContainers() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.processes)), func(name string) bool {
		return name == webProcess || name == releaseProcess || p.processes[name].manual
	})
}

// mainProcess returns the process of the first container. It is web unless the project consists of workers.
func (p *project) mainProcess() string {
	hasWeb := p.processes[webProcess].command != "" || p.artifact.Kind == schema.KindImage || (p.framework.port != 0 && !p.framework.library)
	if others := p.otherContainers(); !hasWeb && len(others) > 0 {
		return others[0]
	}
	return webProcess
}

// entrypoint converts a shell command for the project's image.
func (p *project) entrypoint(command string) []string {
	switch p.artifact.Language {
	case buildrules.Node:
		pkg := p.readNodePackage()
		command = cmp.Or(buildrules.NodeCommand(command, pkg.Scripts, pkg.allDependencies()), command)
	case buildrules.Python:
		command = buildrules.PythonCommand(command)
	}
	return buildrules.Entrypoint(command)
}

// setCommand makes a container or job run a process.
func (p *project) setCommand(r *schema.Resource, declared process) error {
	words := p.entrypoint(declared.command)
	for i, word := range words {
		words[i] = schema.Escape(word)
	}
	switch {
	case p.artifact.Language == buildrules.Go, p.artifact.Language == buildrules.Rust:
		return p.setProgramCommand(r, declared)
	case declared.replacesCMD && p.ownImage:
		r.Command = words
	default:
		r.Entrypoint = words
	}
	return nil
}

var toolchainRun = regexp.MustCompile(`^go run +|^cargo run( +--release)?( +--( |$))?`)

// setProgramCommand runs a process of a compiled project, whose image has one program and no shell.
func (p *project) setProgramCommand(r *schema.Resource, declared process) error {
	port := p.container.Env["PORT"]
	assignments, command := buildrules.CutAssignments(strings.NewReplacer("$PORT", port, "${PORT}", port).Replace(declared.command))
	words := strings.Fields(withoutToolchain(command))
	if len(words) == 0 || buildrules.NeedsShell(command) || strings.Contains(strings.Join(assignments, ""), "$") || path.Ext(words[0]) == ".sh" {
		return fmt.Errorf("%s: %.80q needs a shell, which the image of a compiled program lacks; simplify the command, or add a Dockerfile",
			declared.file, declared.command)
	}
	for _, assignment := range assignments {
		name, value, _ := strings.Cut(assignment, "=")
		setEnv(r, name, value)
	}
	r.Command = words[1:]
	program := path.Base(words[0])
	if r.ID == server || program == programName(p.processes[p.mainProcess()].command) {
		return nil
	}
	programs := p.programs(p.artifact.Language)
	i := slices.IndexFunc(programs, func(dir string) bool { return path.Base(dir) == program })
	if i < 0 {
		return fmt.Errorf("%s: the project has no program %.80q for the process %s; remove the process, or add a Dockerfile", declared.file, program, r.ID)
	}
	other := p.artifact
	other.Package = programs[i]
	r.Artifact, p.otherArtifacts[r.ID] = r.ID, other
	return nil
}

// withoutToolchain replaces "go run PACKAGE" and "cargo run" with a word for the program.
func withoutToolchain(command string) string {
	if strings.HasPrefix(command, "cargo ") {
		return toolchainRun.ReplaceAllString(command, ". ")
	}
	return toolchainRun.ReplaceAllString(command, "")
}

func programName(command string) string {
	_, command = buildrules.CutAssignments(command)
	program, _, _ := strings.Cut(withoutToolchain(command), " ")
	return path.Base(program)
}

// addProcesses adds a container or job for each further process, with the first container's variables and volumes.
func (p *project) addProcesses() error {
	for _, name := range slices.Sorted(maps.Keys(p.processes)) {
		if name == p.mainProcess() {
			continue
		}
		declared := p.processes[name]
		r := schema.Resource{
			ID: buildrules.ProcessID(name), Type: schema.TypeJob, Artifact: server, Env: maps.Clone(p.container.Env), Mounts: p.container.Mounts,
		}
		switch {
		case name == releaseProcess:
			r.When = releaseProcess
			p.addWarning("each release first runs: %s", declared.command)
		case declared.manual:
			p.addDecision("%s: %s runs only on request, with mesh run %s/%s", declared.file, name, p.Module.Name, r.ID)
		default:
			if r.Type = schema.TypeContainer; healthcheck.MatchString(p.finalStage) { // which checks the web server
				r.Health = &schema.Health{Disable: true}
			}
		}
		if err := p.setCommand(&r, declared); err != nil {
			return err
		}
		p.otherResources = append(p.otherResources, r)
	}
	return nil
}

var (
	procfileRunner = regexp.MustCompile(`\bProcfile\b|\b(foreman|honcho|overmind|goreman) start|\bhivemind\b`)
	commandWord    = regexp.MustCompile(`[\w./-]+`)
)

// withScripts returns a command, followed by the text of the project's scripts that it names.
func (p *project) withScripts(command string) string {
	for _, word := range commandWord.FindAllString(command, maxCommandWords) {
		if name := path.Base(word); slices.Contains([]string{"", ".sh"}, path.Ext(name)) {
			command += "\n" + p.readCode(name, "*/"+name) + p.readNodePackage().script(name)
		}
	}
	return command
}

const maxCommandWords = 32

// reconcileProcessesWithImage decides between the declared processes and the start command of the project's Dockerfile.
func (p *project) reconcileProcessesWithImage() error {
	switch web := p.processes[webProcess]; {
	case p.hasFile("Procfile") && procfileRunner.MatchString(p.withScripts(p.startCommand)):
		p.startCommand = web.command
		maps.DeleteFunc(p.processes, func(name string, each process) bool { return each.file == "Procfile" && name != releaseProcess })
		p.addWarning("the image's start command runs the Procfile's processes")
	case web.command == "" && len(p.container.Routes)+len(p.container.Ports) == 0 && len(p.otherContainers()) > 0:
		name := p.otherContainers()[0] // the image is a worker, which must not run twice
		p.addDecision("found no port, so the Procfile's %s replaces the image's start command; for a web server too, use %s", name, p.options.portLabel())
		defer delete(p.processes, name)
		return p.setCommand(&p.container, p.processes[name])
	case web.command == "":
	case web.replacesCMD, p.startCommand == "" && !webServer.MatchString(p.finalStage):
		return p.setCommand(&p.container, web)
	default:
		p.addDecision(`%s and the Procfile both start the web process, and the first applies; for the Procfile's, set the container's "entrypoint"`, p.From)
	}
	return nil
}
