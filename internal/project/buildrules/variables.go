package buildrules

import (
	"fmt"
	"regexp"
)

var publicVariable = regexp.MustCompile(`^(VITE|NEXT_PUBLIC|NUXT_PUBLIC|PUBLIC|REACT_APP|VUE_APP|GATSBY)_\w+$`)

// IsPublicVariable reports whether a name has a prefix by which frameworks mark the values that they send to browsers.
func IsPublicVariable(name string) bool { return publicVariable.MatchString(name) }

// passwordVariable is narrow, because it causes warnings about values that the user has already committed.
var passwordVariable = regexp.MustCompile(`(?i)(passw(or)?d|passphrase|_pass|_pwd?|_salt|secret|token|(api|private|secret|access|app|encryption)_?key(_base)?)$`)

// IsPasswordVariable reports whether a name is that of a password or key.
func IsPasswordVariable(name string) bool { return passwordVariable.MatchString(name) }

// DescribeMissingArg explains that a Dockerfile's ARG does not get the config's variable of the same name.
func DescribeMissingArg(name string) string {
	if IsPublicVariable(name) {
		return fmt.Sprintf(`ARG %s does not get the config's value; add "build-variables": [] to module.json`, name)
	}
	return fmt.Sprintf(`ARG %s does not get the config's value, which the image would show; add "args": {%[1]q: "VALUE"} to the artifact in module.json, `+
		`or list a secret in "build-variables" and use RUN --mount=type=secret,id=%[1]s,env=%[1]s`, name)
}
