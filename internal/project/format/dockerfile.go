package format

import (
	"maps"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/linter"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"
)

// Dockerfile is a Dockerfile as BuildKit parses it.
type Dockerfile struct {
	Stages     []instructions.Stage
	GlobalArgs []instructions.ArgCommand // those before the first FROM
	Lexer      *shell.Lex
}

// ParseDockerfile parses a Dockerfile. With an error, the result is an empty file.
func ParseDockerfile(text string) (Dockerfile, error) {
	parsed, err := parser.Parse(strings.NewReader(text))
	if err != nil {
		return Dockerfile{}, err
	}
	stages, args, err := instructions.Parse(parsed.AST, linter.New(&linter.Config{SkipAll: true}))
	if err != nil {
		return Dockerfile{}, err
	}
	return Dockerfile{Stages: stages, GlobalArgs: args, Lexer: shell.NewLex(parsed.EscapeToken)}, nil
}

// ArgNames returns the build arguments that the stages declare.
func (d Dockerfile) ArgNames() (names []string) {
	for _, stage := range d.Stages {
		for _, command := range stage.Commands {
			if declared, ok := command.(*instructions.ArgCommand); ok {
				for _, arg := range declared.Args {
					names = append(names, arg.Key)
				}
			}
		}
	}
	return names
}

// Image holds the settings of a Dockerfile's last stage, including those that it inherits from other stages. Those of the base
// image are unknown.
type Image struct {
	Base            string
	Env             map[string]string
	Entrypoint, Cmd []string // one element for the shell form
	HasHealthcheck  bool
	Instructions    []string // each on one line
}

// StartCommand returns the entrypoint and its arguments as one line, without quoting.
func (i Image) StartCommand() string { return strings.Join(slices.Concat(i.Entrypoint, i.Cmd), " ") }

// scope holds the values of ARG and ENV. It implements [shell.EnvGetter].
type scope map[string]string

func (s scope) Get(name string) (string, bool) {
	value, ok := s[name]
	return value, ok
}

func (s scope) Keys() []string { return slices.Collect(maps.Keys(s)) }

// maxImageValue limits an expanded value, because each line can double it.
const maxImageValue = 1 << 10

func (d Dockerfile) expand(word string, values scope) string {
	if len(word) > maxImageValue {
		return word[:maxImageValue]
	}
	value, _, _ := d.Lexer.ProcessWord(word, values) // the build reports an invalid reference
	return value[:min(len(value), maxImageValue)]
}

func (d Dockerfile) declareArgs(command *instructions.ArgCommand, values, globals scope) {
	for _, arg := range command.Args {
		if arg.Value != nil {
			values[arg.Key] = d.expand(*arg.Value, values)
		} else if value, ok := globals[arg.Key]; ok {
			values[arg.Key] = value
		}
	}
}

// Image evaluates the last stage with the defaults of the build arguments.
func (d Dockerfile) Image() Image {
	globals := scope{}
	for _, command := range d.GlobalArgs {
		d.declareArgs(&command, globals, nil)
	}
	image := Image{Env: map[string]string{}}
	var ancestry [][]instructions.Command
	for _, stage := range slices.Backward(d.Stages) {
		if ancestry == nil || strings.EqualFold(stage.Name, image.Base) {
			ancestry = append(ancestry, stage.Commands)
			image.Base = d.expand(stage.BaseName, globals)
		}
	}
	values := scope{}
	for _, commands := range slices.Backward(ancestry) {
		inheritsCmd := true
		for _, command := range commands {
			if written, ok := command.(interface{ String() string }); ok {
				image.Instructions = append(image.Instructions, written.String())
			}
			switch c := command.(type) {
			case *instructions.ArgCommand:
				d.declareArgs(c, values, globals)
			case *instructions.EnvCommand:
				for _, pair := range c.Env {
					image.Env[pair.Key] = d.expand(pair.Value, values)
				}
				for _, pair := range c.Env {
					values[pair.Key] = image.Env[pair.Key]
				}
			case *instructions.RunCommand:
				for _, heredoc := range c.Files {
					image.Instructions = append(image.Instructions, "RUN "+strings.ReplaceAll(heredoc.Data, "\n", "; "))
				}
			case *instructions.CmdCommand:
				image.Cmd = c.CmdLine
				inheritsCmd = false
			case *instructions.EntrypointCommand:
				image.Entrypoint = c.CmdLine
				if inheritsCmd {
					image.Cmd = nil
				}
			case *instructions.HealthCheckCommand:
				image.HasHealthcheck = !slices.Equal(c.Health.Test, []string{"NONE"})
			}
		}
	}
	return image
}
