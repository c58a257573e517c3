package composefile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

func (c *containerConverter) importEnvironment() {
	c.resource.Env = map[string]string{}
	var fromShell []string
	for name, value := range sortedByKey(c.service.Environment) {
		if value == nil {
			fromShell = append(fromShell, name)
			continue
		}
		if v := c.variables; v.passedThrough[name] && v.dotEnv[name] == *value && *value != "" && !v.private[name] {
			c.warnOfInterpolatedVariable("", name, true)
		}
		marked := c.variables.mark.Replace(*cmp.Or(c.variables.tagged.Services[c.service.Name].Environment[name], value))
		c.resource.Env[name] = c.replaceMarkersWithSecretReferences(marked)
		if marked == *value && variableLooksSecret(name, *value) {
			c.addWarning(c.keyPath("environment."+name), "the value is readable in module.json; consider an own secret and ${secret.NAME}")
		}
	}
	if len(fromShell) > 0 {
		c.addWarning(c.keyPath("environment"), "not imported, as the values come from the shell: %s; "+
			"set them in .env and import again, or use ${secret.NAME}", strings.Join(fromShell, ", "))
	}
}

// replaceMarkersWithSecretReferences replaces each marker (a variable name between two NUL bytes) with
// ${secret.NAME}. It also declares NAME in the module as a secret that the operator must supply.
func (c *converter) replaceMarkersWithSecretReferences(marked string) string {
	parts := escapeReferences(strings.Split(marked, "\x00"))
	for i := 1; i < len(parts); i += 2 {
		name := c.declareGivenSecret("${"+parts[i]+"}", parts[i], secretSource{variable: parts[i]})
		parts[i] = "${secret." + name + "}"
	}
	return strings.Join(parts, "")
}

// minExposedPrefix is the shortest part of a secret to search for. Shorter text would match by chance.
const minExposedPrefix = 6

// warnOfExposedSecrets warns if the generated module contains a plain-text password or token from a
// git-ignored .env file. This happens when the value is used in a field that does not support ${secret.NAME}
// references.
func (c *converter) warnOfExposedSecrets() {
	text, _ := json.Marshal([]any{c.module, c.generated})
	for name, private := range sortedByKey(c.variables.private) {
		secret := c.variables.values[name]
		if end := strings.IndexAny(secret, " ;&|<>"); end >= minExposedPrefix { // a command is split or cut there
			secret = secret[:end]
		}
		value, _ := json.Marshal(secret)
		if private && bytes.Contains(text, value[1:len(value)-1]) {
			c.addWarning("${"+name+"}", "its value from the ignored .env appears in the module; check that before you commit")
		}
	}
}

// importEnvFiles converts each env_file to a secret whose value the operator supplies, because the file may
// contain passwords.
func (c *containerConverter) importEnvFiles() {
	r, formats := &c.resource, map[bool]bool{}
	for _, file := range c.service.EnvFiles {
		info, err := os.Stat(file.Path)
		if (err != nil && !bool(file.Required)) || (err == nil && info.Size() == 0) {
			c.addWarning(c.keyPath("env_file"), "%s is not imported: it is empty, or optional and missing", displayPath(file.Path))
			continue
		}
		name := c.declareGivenSecret(c.keyPath("env_file"), c.service.Name+"-env", secretSource{file: file.Path, env: true})
		r.EnvFiles = append(r.EnvFiles, c.module.OwnSecrets[name].Path)
		raw := file.Format == "raw"
		if formats[raw] = true; !raw {
			r.EnvFileFormat = schema.EnvFileCompose
			c.checkEnvFile(file.Path)
		}
	}
	if len(formats) > 1 {
		c.addWarning(c.keyPath("env_file.format"), "raw is not imported: all env files of a container have one format; put the raw values in single quotes")
	}
}

// checkEnvFile fails the import if an env_file has a syntax error. It warns if the file uses variables from
// .env, which is not copied to the node.
func (c *containerConverter) checkEnvFile(file string) {
	dotEnv := filepath.Join(c.dir, ".env")
	if !pathExists(file) || file == dotEnv {
		return
	}
	_, err := readEnvFile(file, func(name string) (string, bool) {
		if _, fromDotEnv := c.variables.dotEnv[name]; fromDotEnv && c.service.EnvFiles[0].Path != dotEnv {
			c.addWarning(c.keyPath("env_file"), "%s takes %s from .env, which the node does not have; define it in the file that you give", displayPath(file), name)
		}
		return "", false
	}, func(name string) (string, bool) { return name, true }) // the node may define the others
	if err != nil {
		c.addError(c.keyPath("env_file"), "%v", err)
	}
}
