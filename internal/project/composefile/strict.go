package composefile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// essentialKeys lists the unsupported keys that affect data or isolation, each with the values that change nothing.
var essentialKeys = map[string]string{
	"cgroup": "private", "ipc": "private shareable", "nocopy": "false", "pid": "", "post_start": "", "pre_start": "",
	"pre_stop": "", "propagation": "private rprivate", "recursive": "enabled", "runtime": "runc", "umask": "", "userns_mode": "", "uts": "",
}

// isolatingOption matches the options of a bridge network that restrict its traffic, in a printed map.
var isolatingOption = regexp.MustCompile(`\.(enable_icc|enable_ip_masquerade):false|\.host_binding_ipv4:(127\.|::1)|\.gateway_mode_ipv[46]:isolated`)

func isEssential(key string, value any) bool {
	if key == "driver_opts" {
		return isolatingOption.MatchString(fmt.Sprint(value))
	}
	harmless, listed := essentialKeys[key]
	return listed && value != nil && !slices.Contains(append(strings.Fields(harmless), "", "[]"), fmt.Sprint(value))
}

// reportDroppedKey refuses an unsupported key that affects data or isolation.
func (r *diagnostics) reportDroppedKey(keyPath, format string, args ...any) {
	r.addError(keyPath, "%s; this affects data or isolation, so remove the key if the project can run without it", fmt.Sprintf(format, args...))
}

// addDecision adds a warning that the user may have to act on.
func (r *diagnostics) addDecision(keyPath, format string, args ...any) {
	r.notes = appendUnique(r.notes, Note{Where: keyPath, Message: fmt.Sprintf(format, args...), Decision: true})
}

// isInDisabledService reports whether a key path, which may start a failure, is in a service that does not run.
func (p *project) isInDisabledService(keyPath string) bool {
	for name := range p.DisabledServices {
		if strings.HasPrefix(keyPath, "services."+name+".") {
			return true
		}
	}
	return false
}
