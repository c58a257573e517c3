package host

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/sirupsen/logrus"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/schema"
)

// containerEnv returns a container's environment variables. It reads the env-files in order, then applies the
// "env" field, which takes precedence.
func containerEnv(w DesiredResource, p pathResolver) ([]string, error) {
	declared := map[string]string{}
	for name, template := range w.Env {
		value, err := w.expandSecrets(template)
		if err != nil {
			return nil, fmt.Errorf("expand secrets in environment variable %s: %w", name, err)
		}
		if strings.ContainsRune(value, 0) || !utf8.ValidString(value) {
			return nil, fmt.Errorf(`env %s: the value is binary; pass it in "files" instead`, name)
		}
		declared[name] = value
	}
	var env []string
	variables := map[string]string{}
	for _, name := range w.EnvFiles {
		text, err := os.ReadFile(p.resolvePath(name))
		if err != nil {
			return nil, fmt.Errorf("read env-file: %w", err)
		}
		if sopsfile.HasCiphertext(text) {
			return nil, fmt.Errorf("env-file %s is encrypted with SOPS, and a node has no key; store its values with mesh config import instead", name)
		}
		if w.EnvFileFormat != schema.EnvFileCompose {
			env = append(env, envFileLinesWithoutComments(text)...)
		} else if err := parseComposeEnv(text, declared, variables); err != nil {
			return nil, fmt.Errorf("parse env-file %s: %w", name, err)
		}
	}
	maps.Copy(variables, declared)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		env = append(env, name+"="+variables[name])
	}
	return env, nil
}

func envFileLinesWithoutComments(text []byte) []string {
	var lines []string
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines
}

var lineNumber = regexp.MustCompile(`line \d+: `)

// maxEnvExpansion limits the total size of the values that replace an env-file's references. Each line can double it.
const maxEnvExpansion = 1 << 20

// parseComposeEnv parses an env-file in Docker Compose format and adds its variables to parsedEnv. A ${NAME}
// reference is looked up in declaredEnv first, then in parsedEnv.
func parseComposeEnv(text []byte, declaredEnv, parsedEnv map[string]string) error {
	logrus.SetOutput(io.Discard) // compose-go logs the name of each unset variable, which may be the tail of a password
	var expanded int
	var tooLarge error
	err := dotenv.ParseWithFormat(bytes.NewReader(text), "", parsedEnv, func(name string) (string, bool) {
		value, ok := declaredEnv[name]
		if !ok {
			value, ok = parsedEnv[name]
		}
		if expanded += len(value); expanded > maxEnvExpansion && tooLarge == nil {
			tooLarge = fmt.Errorf(`references expand to more than %d MiB at ${%s}; pass large values in "files" instead`, maxEnvExpansion>>20, name)
		}
		if tooLarge != nil {
			return "", true // the parser cannot be stopped, and would look up a missing variable itself
		}
		return value, ok
	}, dotenv.DotEnv)
	if tooLarge != nil {
		return tooLarge
	}
	if err != nil { // keep only the line number, because the parser's error quotes the file, which often contains secrets
		return errors.New(lineNumber.FindString(err.Error()) + "not valid in Compose's format; check the names, quotes and ${…} references")
	}
	return nil
}
