package host

import (
	"encoding/json"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/reconcile/host/internal/logarchive"
	"github.com/mesh-control/mesh/schema"
)

const (
	redacted = logarchive.Redacted
	// minRedacted is the length of the shortest value that is redacted. Shorter values would also match
	// inside ordinary words.
	minRedacted = 6
	// minToken is the minimum length of a likely token. In a structured secret, such as a JSON document, any
	// value at least this long is redacted regardless of its field name.
	minToken = 20
)

// redactor removes a module's secrets from that module's logs and error messages. It remembers every secret
// that this process has decrypted. Old values are kept after a rotation, because old log lines still contain
// them. The zero value is ready for use.
type redactor struct {
	mu       sync.Mutex
	byModule map[string]*moduleSecrets
}

type moduleSecrets struct {
	values map[string]bool
	// The replacers are cached; replacer is reset to nil whenever a secret is added.
	replacer, lineReplacer *strings.Replacer
}

func (r *redactor) addSecret(resource string, value []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byModule == nil {
		r.byModule = map[string]*moduleSecrets{}
	}
	known := r.byModule[schema.ModuleOf(resource)]
	if known == nil {
		known = &moduleSecrets{values: map[string]bool{}}
		r.byModule[schema.ModuleOf(resource)] = known
	}
	if !known.values[string(value)] {
		known.values[string(value)], known.replacer = true, nil
	}
}

func (r *redactor) redactSecrets(resource, text string) string {
	if replacer, _ := r.replacers(resource); replacer != nil {
		return replacer.Replace(text)
	}
	return text
}

// redactLine is for a line without its neighbours, so it treats each line of a secret as a secret.
func (r *redactor) redactLine(resource, line string) string {
	if _, replacer := r.replacers(resource); replacer != nil {
		return replacer.Replace(line)
	}
	return line
}

// replacers returns nil if the resource's module has no secrets.
func (r *redactor) replacers(resource string) (forText, forLine *strings.Replacer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.byModule[schema.ModuleOf(resource)]
	if known == nil {
		return nil, nil
	}
	if known.replacer == nil {
		values := slices.Collect(maps.Keys(known.values))
		known.replacer = newSecretReplacer(values)
		for value := range known.values {
			for _, part := range secretParts(strings.TrimSpace(value)) {
				if strings.Contains(part, "\n") {
					values = slices.AppendSeq(values, strings.Lines(part))
				}
			}
		}
		known.lineReplacer = newSecretReplacer(values)
	}
	return known.replacer, known.lineReplacer
}

func newSecretReplacer(values []string) *strings.Replacer {
	var forms []string
	for _, value := range values {
		for _, part := range secretParts(strings.TrimSpace(value)) {
			if len(part) >= minRedacted {
				quoted, _ := json.Marshal(part)
				forms = append(forms, part, string(quoted[1:len(quoted)-1]), url.QueryEscape(part), url.User(part).String())
			}
		}
	}
	// Replace longer secrets first. If one secret is a prefix of another, replacing it first would leave the
	// rest of the longer one readable.
	slices.SortFunc(forms, func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, form := range forms {
		pairs = append(pairs, form, redacted)
	}
	return strings.NewReplacer(pairs...)
}

var (
	sensitiveName = regexp.MustCompile(`(?i)pass|pwd|secret|token|key|salt|auth|credential`)
	assignment    = regexp.MustCompile(`^(?:export +)?([\w.-]+) *= *(?:"(.*)"|'(.*)'|([^=].*?))(?: +#.*)?$`)
	// publicFields lists the credential fields that are left unredacted in logs. Users need them to diagnose
	// connection errors.
	publicFields = []string{"host", "user", "database", "consumer", "node", "provision", "fingerprint"}
)

// secretParts returns a secret plus the fragments of it that a program might print separately: the fields of
// a JSON document, the values in an env file, the lines of a private key, and passwords in URLs.
func secretParts(value string) []string {
	var document map[string]any
	if json.Unmarshal([]byte(value), &document) == nil {
		return append(collectSecretFieldValues("", document), value)
	}
	parts := []string{value}
	for line := range strings.Lines(value) {
		line = strings.TrimSpace(line)
		if found := assignment.FindStringSubmatch(line); found != nil {
			parts = append(parts, collectSecretFieldValues(found[1], found[2]+found[3]+found[4])...)
		} else {
			parts = append(parts, collectSecretFieldValues("", line)...)
		}
	}
	return parts
}

func collectSecretFieldValues(name string, value any) []string {
	var parts []string
	switch value := value.(type) {
	case map[string]any:
		for name, member := range value {
			parts = append(parts, collectSecretFieldValues(name, member)...)
		}
	case []any:
		for _, member := range value {
			parts = append(parts, collectSecretFieldValues(name, member)...)
		}
	case string:
		token := len(value) >= minToken && !strings.Contains(value, " ") && !slices.Contains(publicFields, name)
		if u, err := url.Parse(value); err == nil && u.Host != "" {
			password, _ := u.User.Password()
			parts, token = append(parts, password), false
		}
		if token || sensitiveName.MatchString(name) {
			parts = append(parts, value)
		}
	}
	return parts
}
