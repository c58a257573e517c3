package composefile

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// Patterns for the names of variables.
var (
	// sensitiveName is wide, because it only stops a value from counting as public.
	sensitiveName = regexp.MustCompile(`(?i)pass|secret|token|cred|private|webhook|licen[cs]e|(pwd?|keys?|auth|salt|dsn|seed|hash)\d*(_|$)|(^|_)(pin|otp|code)(_|$)`)
	settingName   = regexp.MustCompile(`(?i)(^|_)(tag|version|image|registry|port|host|hostname|domain|user|username|name|db|database|` +
		`dir|directory|location|path|file|tz|timezone|lang|locale|env|environment|mode|level|region|timeout|interval|size|limit|p?[ug]id)$`)
)

// Patterns for their values.
var (
	urlPassword = regexp.MustCompile(`://[^/@\s:]*:[^/@\s]+@`)
	boolean     = regexp.MustCompile(`(?i)^(true|false|yes|no|on|off)$`)
	number      = regexp.MustCompile(`^v?\d{1,5}([.:-]\d{1,5}){0,4}$`) // also a version, a port range or an IP address
	filePath    = regexp.MustCompile(`^(([.~]{0,2}/)[\w./-]*|[\w./-]+\.[a-z]{1,4})$`)
	words       = regexp.MustCompile(`^[\w ./-]+(:[\w.-]+)?$`)
	plainURL    = regexp.MustCompile(`^[a-z]+://[a-z0-9.-]+(:\d+)?(/[a-z]{0,12}\d?)*$`)
	randomText  = regexp.MustCompile(`[A-Za-z0-9]{20}`)
)

func variableLooksSecret(name, value string) bool {
	return (value != "" && buildrules.IsPasswordVariable(name)) || urlPassword.MatchString(value)
}

// IsCredential reports whether a variable has the name of a password or key, and a value that is more than a switch.
func IsCredential(name, value string) bool {
	return buildrules.IsPasswordVariable(name) && value != "" && value != "null" && !boolean.MatchString(value)
}

// isClearlyPublic reports whether an uncommitted value may be written to module.json. structural means that the
// project uses the variable for an image, a port, a path or the like.
func isClearlyPublic(name, value string, structural bool) bool {
	isSetting := settingName.MatchString(name) && words.MatchString(value) && !randomText.MatchString(value)
	isPath := filePath.MatchString(value) && !randomText.MatchString(value)
	switch {
	case value == "", boolean.MatchString(value):
		return true
	case urlPassword.MatchString(value):
		return false
	case sensitiveName.MatchString(name):
		return structural && (isSetting || isPath || number.MatchString(value))
	}
	return structural || isSetting || number.MatchString(value) || (plainURL.MatchString(value) && !randomText.MatchString(value))
}

// freeTextKeys are the Compose keys under which a variable may well be a secret.
var freeTextKeys = []string{
	"annotations", "args", "command", "content", "credential_spec", "dockerfile_inline", "driver_opts", "entrypoint", "environment",
	"labels", "options", "runtime_flags", "test",
}

var variableReference = regexp.MustCompile(`\$(?:\$|\{?(\w+))`)

// findStructuralVariables records the variables that a YAML tree uses outside free text and URLs. depth is the number
// of keys above n.
func (v *variables) findStructuralVariables(n *yaml.Node, depth int) {
	switch n = cmp.Or(n.Alias, n); {
	case n.Kind == yaml.SequenceNode:
		for _, item := range n.Content {
			v.findStructuralVariables(item, depth)
		}
	case n.Kind == yaml.MappingNode:
		for key, value := range mergedEntries(n) {
			isName := depth == 1 // such as a service called "test"
			if isName || (!slices.Contains(freeTextKeys, key) && !strings.HasPrefix(key, "x-")) {
				v.findStructuralVariables(value, depth+1)
			}
		}
	case !strings.Contains(n.Value, "://"):
		for _, match := range variableReference.FindAllStringSubmatch(n.Value, -1) {
			v.structural[match[1]] = true
		}
	}
}
