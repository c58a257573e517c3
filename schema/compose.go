package schema

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Compose names the Docker Compose project that defines a module's containers. It is expanded at every commit.
type Compose struct {
	Files     []string                `json:"files"`               // relative to the module, merged in order
	Routes    map[string][]Route      `json:"routes,omitempty"`    // by service
	Primary   string                  `json:"primary,omitempty"`   // the service that gets the module's own default host name
	Variables map[string]string       `json:"variables,omitempty"` // the values that decide what is built
	Env       map[string]string       `json:"env,omitempty"`       // the variables that the mesh supplies, such as a database's URL
	Mounts    map[string]MountContent `json:"mounts,omitempty"`    // by path in the project
	Update    UpdatePolicy            `json:"update,omitempty"`    // for the services without x-mesh-update
	Strict    bool                    `json:"strict,omitempty"`    // refuse unsupported keys that affect data or isolation
}

// MountContent specifies what a snapshot's files under a writable mount are.
type MountContent string

// The values of [MountContent].
const (
	MountSource MountContent = "source" // each deploy updates them
	MountData   MountContent = "data"   // only the first deploy copies them
)

// BuiltCompose marks a manifest that was expanded from a Compose project.
type BuiltCompose struct {
	// EnvFiles lists, by container, the name prefixes of the config variables that stand for its env files. The container
	// gets those variables without the prefix. The empty prefix is .env: all variables that have no other prefix.
	EnvFiles map[string][]string `json:"env-files,omitempty"`
	// Guards lists what the project's own proxy restricts, of the containers with routes.
	Guards []ProxyGuard `json:"guards,omitempty"`
}

// ProxyGuard describes pages that the labels of a Compose service restrict. A deploy requires that their routes are protected.
type ProxyGuard struct {
	Container string   `json:"container"`
	Source    string   `json:"source"`               // the label or key that restricts them
	Host      string   `json:"host,omitempty"`       // the host name that it names, if any
	Path      string   `json:"path"`                 // it covers this path, and those below it
	OpenHosts []string `json:"open-hosts,omitempty"` // the other host names of the service's labels, to which it does not apply
	Flags     string   `json:"flags,omitempty"`      // those of mesh route protect for the same restriction, other than --host
}

// The name prefixes of the config variables that stand for a Compose project's uncommitted files.
const (
	ConfigFilePrefix = "file." // file.NAME holds a file's content
	ConfigEnvPrefix  = "env."  // env.FILE.NAME is a variable of an env file other than .env
)

// ConfigExpression is a Compose variable in a manifest. The controller takes its value from the module's config.
type ConfigExpression struct {
	Name     string
	Operator string // as in Compose: "-", "+" or "?", each with or without a leading colon, or empty
	Text     string // the default or alternative value, which may contain references
	Optional bool   // if the value is empty, omit the environment variable or argument
}

// encryptedIn starts the text of a required expression, which is otherwise unused, if the variable is in a SOPS file.
const encryptedIn = "encrypted in "

// RequireEncrypted returns the expression for a variable of a committed SOPS file, whose value the config must have.
func RequireEncrypted(name, file string) ConfigExpression {
	return ConfigExpression{Name: name, Operator: "?", Text: encryptedIn + file}
}

// EncryptedFile returns the file that was passed to [RequireEncrypted], or "".
func (x ConfigExpression) EncryptedFile() string {
	if file, found := strings.CutPrefix(x.Text, encryptedIn); found && x.Operator == "?" {
		return file
	}
	return ""
}

// The text of an expression is inside a reference, which ends at the first closing brace.
var (
	configExpression = regexp.MustCompile(`(?s)^([A-Za-z_][\w.-]*)( optional)?(?: (:?[-+?])(.*))?$`)
	braceEncoder     = strings.NewReplacer("%", "%25", "}", "%7D")
	braceDecoder     = strings.NewReplacer("%25", "%", "%7D", "}")
)

// Reference returns the expression as a reference, such as ${config.LEVEL :-info}.
func (x ConfigExpression) Reference() Reference {
	r := Reference{Kind: RefConfig, Name: x.Name}
	if x.Optional {
		r.Field = " optional"
	}
	if x.Operator != "" {
		r.Field += " " + x.Operator + braceEncoder.Replace(x.Text)
	}
	return r
}

// ConfigExpression decodes a reference of the kind [RefConfig].
func (r Reference) ConfigExpression() (x ConfigExpression) {
	if match := configExpression.FindStringSubmatch(r.Name + r.Field); match != nil {
		x = ConfigExpression{Name: match[1], Optional: match[2] != "", Operator: match[3], Text: braceDecoder.Replace(match[4])}
	}
	return x
}

// configFieldPattern matches the container fields that may refer to the config.
var configFieldPattern = regexp.MustCompile(`^(manifest\.)?resources\[\d+\]\.(env[.\[]|files\[\d+\]\.content$|(command|entrypoint|health\.exec)\[)`)

// checkConfigReference validates a reference to the config, and those in its text.
func (mc moduleChecker) checkConfigReference(r Reference, at string, inContainer bool, requiredProvisions map[string]bool) error {
	if _, isCompose := mc.root.lookupPath(mc.at.child("compose")...); !isCompose || !inContainer || !configFieldPattern.MatchString(at) {
		return fmt.Errorf(`%s: only the environment, commands and files of a Compose module refer to its config; `+
			`other containers get it as environment variables`, truncate(r.String()))
	}
	_, err := Expand(r.ConfigExpression().Text, func(inner Reference) (string, error) {
		switch inner.Kind {
		case RefConfig:
			return "", mc.checkConfigReference(inner, at, inContainer, requiredProvisions)
		case RefRoute, RefSecret, RefProvision:
			return "", mc.checkReferenceTarget(inner, requiredProvisions)
		}
		return "", fmt.Errorf("%s cannot be part of a variable's default", truncate(inner.String()))
	})
	return err
}

func (c *checker) checkCompose(m *Module) {
	if m.Compose == nil {
		return
	}
	if len(m.Compose.Files) == 0 {
		c.addError(jsonPath{"compose", "files"}, `must name a Compose file, as in ["compose.yaml"]`)
	}
	for _, service := range sortedKeys(m.Compose.Routes) {
		for i, route := range m.Compose.Routes[service] {
			c.checkRoute(jsonPath{"compose", "routes", service, i}, route)
		}
	}
}

// routesOf returns the routes of a container, or of all containers if id is empty.
func routesOf(resources []Resource, id string) (routes []Route) {
	for _, r := range resources {
		if cmp.Or(id, r.ID) == r.ID {
			routes = slices.Concat(routes, r.Routes)
		}
	}
	return routes
}
