package plan

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
)

// errUnknownValue means that a Dockerfile instruction cannot be checked, because it uses a variable that only
// the base image could define.
var errUnknownValue = errors.New("Dockerfile instruction uses a variable that only the base image could define")

var (
	remoteSource    = regexp.MustCompile(`^((https?|git|ssh)://|[\w.-]+@[\w.-]+:)`)
	downloadCommand = regexp.MustCompile(`\b((apt|apt-get|apk|dnf|microdnf|yum|npm|pnpm|yarn|pip3?|poetry|uv|gem|bundle|composer)\s+(-\S+\s+)*` +
		`(update|install|add|ci|sync)|go mod download|cargo fetch|git clone|curl|wget)\b`)
)

// evaluateInstruction records the images, files and secrets that a Dockerfile instruction needs. It returns
// an error if a real build would reject the instruction.
func (d *Dockerfile) evaluateInstruction(s *stage, command instructions.Command) error {
	expand := d.newVariableExpander(s.env)
	s.storage.record(command, expand)
	switch c := command.(type) {
	case *instructions.ArgCommand:
		return d.declareArgs(c, s.env, expand)
	case *instructions.EnvCommand:
		before := d.newVariableExpander(maps.Clone(s.env))
		for _, pair := range c.Env {
			if err := s.env.setExpandedVariable(pair.Key, pair.Value, before); err != nil {
				return err
			}
		}
	case *instructions.ExposeCommand:
		return s.addExposedPorts(c.Ports, expand)
	case *instructions.CopyCommand:
		if c.From != "" {
			return d.evaluateCopyOrMountSource(s, c.From, c.Location())
		}
		return d.recordCopySources(c, c.SourcePaths, c.Chmod, expand)
	case *instructions.AddCommand:
		return d.recordCopySources(c, c.SourcePaths, c.Chmod, expand)
	case *instructions.RunCommand:
		return d.evaluateRunInstruction(s, c, expand)
	case instructions.SupportsSingleWordExpansion:
		return c.Expand(expand)
	}
	return nil
}

func (d *Dockerfile) newVariableExpander(env variables) instructions.SingleWordExpander {
	return func(word string) (string, error) {
		value, unmatched, err := d.lexer.ProcessWord(word, env)
		// ${NAME:?} fails if NAME is unset. The base image may set NAME, so report the value as unknown
		// instead of failing.
		if len(unmatched) > 0 || (err != nil && strings.Contains(word, "?")) {
			return value, errUnknownValue
		}
		return value, err
	}
}

// maxVariable is Linux's size limit for one environment variable, in bytes.
const maxVariable = 128 << 10

func (v variables) setExpandedVariable(name, word string, expand instructions.SingleWordExpander) (err error) {
	if v[name], err = expand(word); errors.Is(err, errUnknownValue) {
		delete(v, name)
		return nil
	}
	if len(v[name]) > maxVariable {
		return fmt.Errorf("variable %s expands to more than %d bytes", name, maxVariable)
	}
	return err
}

func (d *Dockerfile) declareArgs(command *instructions.ArgCommand, env variables, expand instructions.SingleWordExpander) error {
	for _, arg := range command.Args {
		d.argNames = append(d.argNames, arg.Key)
		if value, ok := d.Args[arg.Key]; ok {
			env[arg.Key] = value
		} else if arg.Value != nil {
			if err := env.setExpandedVariable(arg.Key, *arg.Value, expand); err != nil {
				return err
			}
		} else if value, ok := d.globals[arg.Key]; ok {
			env[arg.Key] = value
		}
	}
	return nil
}

func (s *stage) addExposedPorts(words []string, expand instructions.SingleWordExpander) error {
	for _, word := range words {
		ports, err := expand(word) // if PORT is unknown, ${PORT:-80} still expands to 80
		if err != nil && !errors.Is(err, errUnknownValue) {
			return err
		}
		for port := range strings.FieldsSeq(strings.ToLower(ports)) {
			number, protocol, _ := strings.Cut(port, "/")
			if strings.ContainsFunc(number[strings.LastIndex(number, ":")+1:], func(r rune) bool { return r != '-' && (r < '0' || r > '9') }) {
				return fmt.Errorf("EXPOSE %s: not a port number", port)
			}
			if port = number + "/" + cmp.Or(protocol, "tcp"); number != "" && !slices.Contains(s.ports, port) {
				s.ports = append(s.ports, port)
			}
		}
	}
	return nil
}

func (d *Dockerfile) evaluateCopyOrMountSource(s *stage, from string, at []parser.Range) error {
	if index, err := strconv.Atoi(from); err == nil {
		if index < 0 || index >= s.index {
			return fmt.Errorf("from=%d is not an earlier stage", index)
		}
		return d.evaluateStage(d.stages[index])
	}
	source, err := d.resolveStageOrImage(from, d.stages, at)
	if err == nil && source != nil && source.index > s.index {
		return fmt.Errorf("from=%s is not an earlier stage", from)
	}
	return err
}

// validMode matches a --chmod value: an octal mode, or roughly a symbolic one such as u+x.
var validMode = regexp.MustCompile(`^(0*[0-7]{0,4}|[ugoa]*[-+=][-+=,ugoarwxXst]*)$`)

func (d *Dockerfile) recordCopySources(command instructions.Command, paths []string, chmod string, expand instructions.SingleWordExpander) error {
	if mode, err := expand(chmod); err == nil && !validMode.MatchString(mode) {
		return fmt.Errorf("--chmod=%s is not a file mode", mode)
	}
	_, isAdd := command.(*instructions.AddCommand)
	for _, word := range paths {
		name, err := expand(word)
		switch source, remote := (lineDependency{startLineNumber(command.Location()), name}), remoteSource.MatchString(name); {
		case remote && isAdd:
			d.urls = append(d.urls, source)
		case remote:
			return fmt.Errorf("COPY cannot download %s: use ADD", name)
		case err == nil:
			d.sources = append(d.sources, source)
		case !errors.Is(err, errUnknownValue):
			return err
		}
	}
	return nil
}

func (d *Dockerfile) evaluateRunInstruction(s *stage, c *instructions.RunCommand, expand instructions.SingleWordExpander) error {
	switch {
	case instructions.GetNetwork(c) == instructions.NetworkHost:
		return errors.New("RUN --network=host is not allowed: steps cannot use the builder's network")
	case instructions.GetSecurity(c) == instructions.SecurityInsecure:
		return errors.New("RUN --security=insecure is not allowed: steps cannot be privileged")
	case len(instructions.GetDevices(c)) > 0:
		return errors.New("RUN --device is not allowed: steps cannot use the builder's devices")
	}
	script := strings.Join(c.CmdLine, " ")
	for _, heredoc := range c.Files {
		script += "\n" + heredoc.Data
	}
	if command := downloadCommand.FindString(script); command != "" && instructions.GetNetwork(c) != instructions.NetworkNone {
		d.downloads = append(d.downloads, lineDependency{startLineNumber(c.Location()), command})
	}
	if err := c.Expand(expand); err != nil {
		return err
	}
	for _, mount := range instructions.GetMounts(c) {
		if err := d.recordRunMountDependency(s, mount, c.Location()); err != nil {
			return err
		}
	}
	return nil
}

func (d *Dockerfile) recordRunMountDependency(s *stage, mount *instructions.Mount, at []parser.Range) error {
	switch {
	case mount.From != "":
		return d.evaluateCopyOrMountSource(s, mount.From, at)
	case mount.Type == instructions.MountTypeBind:
		d.sources = append(d.sources, lineDependency{startLineNumber(at), mount.Source})
	case mount.Type == instructions.MountTypeSecret:
		name := cmp.Or(mount.Source, mount.CacheID, path.Base(mount.Target))
		d.secrets = append(d.secrets, secretUse{lineDependency{startLineNumber(at), name}, mount.Required})
	case mount.Type == instructions.MountTypeSSH && mount.Required:
		return errors.New("RUN --mount=type=ssh is not supported: mount the key as a build secret")
	}
	return nil
}
