package composefile

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/types"
)

// secretPlaceholders replaces the secrets in uncommitted env files. The project is loaded with a random word in
// place of each, so no field, note or error can contain a secret. The word shows where the secret is used, which a
// search for a short value could not.
type secretPlaceholders struct {
	prefix  string
	pattern *regexp.Regexp // matches a placeholder in either case, and captures its index in secrets
	secrets []secretVariable
	masked  map[assignment]string // replacements for the values that are or contain a secret
}

type secretVariable struct{ name, file string }

type assignment struct{ name, value string }

func newSecretPlaceholders() *secretPlaceholders {
	prefix := "x" + strings.ToLower(rand.Text()[:12])
	return &secretPlaceholders{prefix: prefix, pattern: regexp.MustCompile(`(?i)` + prefix + `(\d+)x`), masked: map[assignment]string{}}
}

// mask returns a variable's value with a placeholder for each secret in it.
func (s *secretPlaceholders) mask(name, value string) string {
	if masked, found := s.masked[assignment{name, value}]; found {
		return masked
	}
	return value
}

func (s *secretPlaceholders) maskLookup(lookup dotenv.LookupFn) dotenv.LookupFn {
	return func(name string) (string, bool) {
		value, set := lookup(name)
		return s.mask(name, value), set
	}
}

// replace replaces each placeholder in text.
func (s *secretPlaceholders) replace(text string, replacement func(secretVariable) string) string {
	return s.pattern.ReplaceAllStringFunc(text, func(placeholder string) string {
		index, _ := strconv.Atoi(placeholder[len(s.prefix) : len(placeholder)-1])
		return replacement(s.secrets[index])
	})
}

// showNames replaces each placeholder in a message with ${NAME}.
func (s *secretPlaceholders) showNames(message string) string {
	return s.replace(message, func(secret secretVariable) string { return "${" + secret.name + "}" })
}

func (s *secretPlaceholders) hasSecretFrom(file string) bool {
	return slices.ContainsFunc(s.secrets, func(secret secretVariable) bool { return realPath(secret.file) == file })
}

// assignPlaceholders decides which values of the project's env files are secret. Call it after the Compose files are
// read, because the decision depends on how they use each variable.
func (p *project) assignPlaceholders(ctx context.Context, plain []string) error {
	s := p.placeholders
	for _, f := range p.variables.files {
		committed := f
		committed.text = committedContent(ctx, f.path)
		public, _ := committed.parse() // if the committed file is invalid, no value is known to be public
		own := types.Mapping{}
		for name, value := range sortedByKey(f.values) {
			if public[name] == value || slices.Contains(plain, name) || isClearlyPublic(name, value, p.variables.structural[name]) {
				continue
			}
			if s.mask(name, value) == value {
				s.masked[assignment{name, value}] = s.prefix + strconv.Itoa(len(s.secrets)) + "x"
				s.secrets = append(s.secrets, secretVariable{name, f.path})
			}
			own[name] = s.mask(name, value)
		}
		// A value that looks public may be composed from a secret, so parse the file again with the placeholders.
		outer := s.maskLookup(f.outer)
		f.outer, f.fallback = func(name string) (string, bool) {
			if value, set := outer(name); set {
				return value, true
			}
			return own.Resolve(name)
		}, s.maskLookup(f.fallback)
		composed, err := f.parse()
		if err != nil {
			return err
		}
		for name, value := range composed {
			if _, secret := own[name]; !secret && value != f.values[name] {
				s.masked[assignment{name, f.values[name]}] = value
			}
		}
	}
	return nil
}

// refuseRemainingPlaceholders records an error for each secret in a field that cannot hold ${secret.NAME}.
func (c *converter) refuseRemainingPlaceholders() {
	search := func(owner string, value any) {
		var fields map[string]json.RawMessage
		text, _ := json.Marshal(value)
		_ = json.Unmarshal(text, &fields) // value is a struct or a map
		for field, content := range sortedByKey(fields) {
			for _, placeholder := range c.placeholders.pattern.FindAllString(string(content), -1) {
				c.addError(owner, "%q would contain the value of %s", field, placeholder)
			}
		}
	}
	rest := *c.module
	rest.Artifacts, rest.Resources = nil, nil
	search("module", rest)
	search("dockerfile_inline", c.generated)
	for name, artifact := range sortedByKey(c.module.Artifacts) {
		search("artifact "+name, artifact)
	}
	for _, r := range c.module.Resources {
		search(r.Type+" "+r.ID, r)
	}
}

// explain returns err with names in place of placeholders. If it had any, it adds the remedies.
func (s *secretPlaceholders) explain(err error, options Options) error {
	plain := slices.Clone(options.Plain)
	s.replace(err.Error(), func(secret secretVariable) string {
		plain = appendUnique(plain, secret.name)
		return ""
	})
	if len(plain) == len(options.Plain) {
		return err
	}
	command := slices.Concat([]string{"mesh", "module", "import"}, options.Files, []string{"--name", options.Name})
	if options.NoOverride {
		command = append(command, "--no-override")
	}
	for _, profile := range options.Profiles {
		command = append(command, "--profile", profile)
	}
	for _, name := range plain {
		command = append(command, "--plain", name)
	}
	return fmt.Errorf("%s\nan uncommitted value in an env file counts as a secret, which only environment and a config's content can hold\n"+
		"for a command or health check, list the variable in environment and let a shell read it: sh -c 'server \"$$NAME\"'\n"+
		"for a build, use build.secrets and RUN --mount=type=secret\n"+
		"if none of these values is secret, run: %s", s.showNames(err.Error()), strings.Join(mapStrings(command, shellQuote), " "))
}
