package scaffold

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"

	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/schema"
)

const webProcess, releaseProcess = procfile.Web, procfile.Release

const procfileName = "Procfile"

// process is a command that the project declares.
type process struct {
	command, file string
	replacesCMD   bool // it is passed to the image's entrypoint
	manual        bool // it runs only on request
}

func (p *project) readProcfile() error {
	commands, err := procfile.Parse(p.readFileStart(procfileName))
	for name, command := range commands {
		p.processes[name] = process{command: command, file: procfileName, manual: procfile.IsOneOff(name)}
	}
	return err
}

// followProcfile makes the builds read the Procfile, and pass the main container's variables on. A launched application or the
// project of a framework often gets further processes later.
func (p *project) followProcfile() {
	hasProcesses := p.hasFile(procfileName) || len(p.processes) > 0 || p.artifact.SkipMigration
	if !hasProcesses && p.Framework == "" && !p.options.Routes {
		return
	}
	p.setMainProcess(p.mainProcess())
	p.procfile.File, p.Module.Procfile = path.Join(p.member, procfileName), &p.procfile
}

func (p *project) setMainProcess(name string) {
	if name != webProcess && p.processes[name].file == procfileName {
		p.procfile.Main = name
	}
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

// entrypoint converts a shell command for the project's image. The command before, if any, runs first.
func (p *project) entrypoint(before, command string) []string {
	return procfile.Entrypoint(p.artifact.Language, p.readFileStart("package.json"), before, command)
}

// setCommand makes a container or job run a process. Each build reads a Procfile's commands, so they are not copied.
func (p *project) setCommand(r *schema.Resource, declared process) error {
	before := p.procfile.Before
	if r.When == releaseProcess {
		before = ""
	}
	switch words := procfile.Escape(p.entrypoint(before, declared.command)); {
	case procfile.IsCompiled(p.artifact.Language):
		return p.setProgramCommand(r, declared)
	case declared.file == procfileName:
	case declared.replacesCMD && p.ownImage:
		r.Command = words
	default:
		r.Entrypoint = words
	}
	return nil
}

// setProgramCommand runs a process of a compiled project, whose image has one program and no shell.
func (p *project) setProgramCommand(r *schema.Resource, declared process) error {
	withArguments := *r
	if err := procfile.SetArguments(&withArguments, declared.command, p.container.Env["PORT"]); err != nil {
		return fmt.Errorf("%s: %w", declared.file, err)
	}
	if declared.file != procfileName {
		*r = withArguments
	}
	program := procfile.ProgramName(declared.command)
	if r.ID == server || program == procfile.ProgramName(p.processes[p.mainProcess()].command) {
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

// addProcesses adds a container or job for each further process, with the first container's volumes. Builds add its variables.
func (p *project) addProcesses() error {
	for _, name := range slices.Sorted(maps.Keys(p.processes)) {
		if name == p.mainProcess() {
			continue
		}
		declared := p.processes[name]
		r := procfile.NewResource(name, p.artifact.Language, declared.manual, p.container)
		switch {
		case name == releaseProcess:
			p.addWarning("each release first runs: %s", declared.command)
		case declared.manual:
			p.addDecision("%s: %s runs only on request; after the launch, start it with mesh run %s/%s", declared.file, name, p.Module.Name, r.ID)
		case p.image.HasHealthcheck: // which checks the web server
			r.Health = &schema.Health{Disable: true}
		}
		if err := p.setCommand(&r, declared); err != nil {
			return err
		}
		p.Processes = append(p.Processes, r.Type+" "+r.ID)
		if declared.file != procfileName { // each build derives those, so deleting the line is enough
			p.otherResources = append(p.otherResources, r)
		}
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
		for _, name := range slices.Sorted(maps.Keys(p.processes)) {
			if p.processes[name].file == procfileName && name != releaseProcess {
				p.procfile.Skip = append(p.procfile.Skip, name)
				delete(p.processes, name)
			}
		}
		p.addWarning("the image's start command runs the Procfile's processes")
	case web.command == "" && len(p.container.Routes)+len(p.container.Ports) == 0 && len(p.otherContainers()) > 0:
		name := p.otherContainers()[0] // the image is a worker, which must not run twice
		p.addDecision("found no port, so the Procfile's %s replaces the image's start command; for a web server too, use %s", name, p.options.portLabel())
		p.setMainProcess(name)
		defer delete(p.processes, name)
		return p.setCommand(&p.container, p.processes[name])
	case web.command == "":
		p.procfile.Skip = []string{webProcess} // a later line must not replace the image's entrypoint
	case web.replacesCMD, p.startCommand == "" && !webServer.MatchString(p.finalStage):
		return p.setCommand(&p.container, web)
	default:
		p.procfile.Skip = []string{webProcess}
		p.addDecision(`%s and the Procfile both start the web process, and the first applies; for the Procfile's, remove web from "procfile.skip"`, p.From)
	}
	return nil
}
