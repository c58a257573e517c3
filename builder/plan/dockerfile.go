package plan

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/project/format"
)

// Dockerfile is a parsed Dockerfile, evaluated as far as is possible without its base images.
// Only the stages that the target depends on are evaluated, as in a build.
type Dockerfile struct {
	// Args are the build arguments.
	Args map[string]string

	text    []byte
	lexer   *shell.Lex
	globals variables
	stages  []*stage
	target  *stage

	images    []lineDependency // images named by FROM, COPY --from and RUN --mount=from
	sources   []lineDependency // paths and patterns in the build context
	urls      []lineDependency // URLs that ADD downloads
	downloads []lineDependency // RUN commands that usually need a network
	secrets   []secretUse
	argNames  []string // declared by ARG
}

// lineDependency is an image, path, URL, command or secret that a Dockerfile needs, with the line that names
// it.
type lineDependency struct {
	line int
	name string
}

type secretUse struct {
	lineDependency
	required bool
}

type stage struct {
	instructions.Stage
	index             int
	env               variables
	ports             []string
	storage           Storage
	visiting, visited bool
}

// variables holds ARG and ENV values by name. It implements [shell.EnvGetter].
type variables map[string]string

func (v variables) Get(name string) (string, bool) {
	value, ok := v[name]
	return value, ok
}

func (v variables) Keys() []string { return slices.Sorted(maps.Keys(v)) }

// ParseDockerfile parses a Dockerfile and evaluates its last stage for a platform. An empty platform means
// this machine's platform.
func ParseDockerfile(data []byte, args map[string]string, platform string) (*Dockerfile, error) {
	return parseDockerfileForTarget(data, args, platform, "")
}

// ExposedPorts returns the ports that a Dockerfile's last stage exposes, such as "80/tcp".
func ExposedPorts(dockerfile []byte) ([]string, error) {
	d, err := ParseDockerfile(dockerfile, nil, "")
	if err != nil {
		return nil, err
	}
	return d.target.ports, nil
}

// References lists the images that the Dockerfile uses, sorted.
func (d *Dockerfile) References() []string {
	var all []string
	for _, image := range d.images {
		all = append(all, image.name)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func parseDockerfileForTarget(data []byte, args map[string]string, platform, target string) (*Dockerfile, error) {
	parsed, err := format.ParseDockerfile(string(data)) // not decoded, because BuildKit gets these bytes
	if err != nil {
		return nil, dockerfileError(nil, err)
	}
	d := &Dockerfile{Args: map[string]string{}, text: data, lexer: parsed.Lexer}
	maps.Copy(d.Args, args)
	for i, s := range parsed.Stages {
		d.stages = append(d.stages, &stage{Stage: s, index: i, env: variables{}})
	}
	if err := d.selectTargetStage(target); err != nil {
		return nil, err
	}
	if err := d.expandBaseImageNames(parsed.GlobalArgs, platform); err != nil {
		return nil, err
	}
	if err := d.evaluateStage(d.target); err != nil {
		return nil, err
	}
	return d, nil
}

func (d *Dockerfile) selectTargetStage(name string) error {
	if len(d.stages) == 0 {
		return fault.Failed(ReasonDockerfile, "start the Dockerfile with FROM and a base image", "Dockerfile has no FROM")
	}
	if d.target = d.stages[len(d.stages)-1]; name != "" {
		d.target = findStage(d.stages, name)
	}
	if d.target != nil {
		return nil
	}
	var names []string
	for _, s := range d.stages {
		if s.Name != "" {
			names = append(names, s.Name)
		}
	}
	return fault.Failed(ReasonDockerfile, `set "target" to a stage named by FROM ... AS`, "Dockerfile has no stage %q; its stages are %q", name, names)
}

func findStage(stages []*stage, name string) *stage {
	for _, s := range slices.Backward(stages) {
		if strings.EqualFold(s.Name, name) {
			return s
		}
	}
	return nil
}

// expandBaseImageNames evaluates the ARG instructions before the first FROM, and substitutes their values in
// every FROM line.
func (d *Dockerfile) expandBaseImageNames(args []instructions.ArgCommand, platform string) error {
	native := "linux/" + runtime.GOARCH
	d.globals = variables{"TARGETSTAGE": cmp.Or(d.target.Name, "default")}
	for prefix, name := range map[string]string{"BUILD": native, "TARGET": cmp.Or(platform, native)} {
		parts := strings.Split(name+"//", "/")
		for suffix, value := range map[string]string{"PLATFORM": name, "OS": parts[0], "ARCH": parts[1], "VARIANT": parts[2]} {
			d.globals[prefix+suffix] = cmp.Or(d.Args[prefix+suffix], value)
		}
	}
	expand := func(word string) (string, error) {
		value, _, err := d.lexer.ProcessWord(word, d.globals)
		return value, err
	}
	for _, command := range args {
		if err := d.declareArgs(&command, d.globals, expand); err != nil {
			return dockerfileError(command.Location(), err)
		}
	}
	for _, s := range d.stages {
		name, err := expand(s.BaseName)
		if err == nil && name == "" {
			err = fmt.Errorf(`FROM %s names no image: give the argument a default before FROM, or a value in "args"`, s.BaseName)
		}
		if err != nil {
			return dockerfileError(s.Location, err)
		}
		s.BaseName = name
	}
	return nil
}

// evaluateStage evaluates a stage and the stages that it depends on.
func (d *Dockerfile) evaluateStage(s *stage) error {
	if s.visited {
		return nil
	}
	if s.visiting {
		return dockerfileError(s.Location, errors.New("this stage depends on itself"))
	}
	s.visiting = true
	parent, err := d.resolveStageOrImage(s.BaseName, d.stages[:s.index], s.Location)
	if err != nil {
		return err
	}
	if parent != nil {
		s.env, s.ports, s.storage = maps.Clone(parent.env), slices.Clone(parent.ports), parent.storage
	}
	for _, command := range s.Commands {
		if err := d.evaluateInstruction(s, command); err != nil && !errors.Is(err, errUnknownValue) {
			return dockerfileError(command.Location(), err)
		}
	}
	s.visited = true
	return nil
}

// resolveStageOrImage evaluates and returns the build stage with the given name. If there is none, it records
// name as a required image.
func (d *Dockerfile) resolveStageOrImage(name string, stages []*stage, at []parser.Range) (*stage, error) {
	if s := findStage(stages, name); s != nil {
		return s, d.evaluateStage(s)
	}
	if _, err := reference.ParseNormalizedNamed(name); err != nil {
		return nil, dockerfileError(at, fmt.Errorf("%q is neither a stage nor an image: %w", name, err))
	}
	if name != "scratch" {
		d.images = append(d.images, lineDependency{startLineNumber(at), name})
	}
	return nil, nil
}

func startLineNumber(at []parser.Range) int {
	if len(at) == 0 {
		return 1
	}
	return max(at[0].Start.Line, 1)
}

// dockerfileError converts err to a [fault.Error] that names the Dockerfile line. If err is already a
// fault.Error, it is returned unchanged.
func dockerfileError(at []parser.Range, err error) error {
	if _, ok := errors.AsType[*fault.Error](err); ok {
		return err
	}
	if located, ok := errors.AsType[*parser.LocationError](err); ok && len(located.Locations) > 0 {
		at = located.Locations[0]
	}
	message := strings.TrimPrefix(err.Error(), fmt.Sprintf("dockerfile parse error on line %d: ", startLineNumber(at)))
	return fault.Failed(ReasonDockerfile, "correct the Dockerfile", "Dockerfile line %d: %s", startLineNumber(at), message)
}
