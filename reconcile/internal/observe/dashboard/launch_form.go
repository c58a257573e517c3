package dashboard

import (
	"errors"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// The forms for a new application, one for each kind of source.
const (
	newRepositoryPath = "/new"
	newImagePath      = "/new/image"
	newComposePath    = "/new/compose"
)

var launchDatabases = []choice{{"postgresql", "PostgreSQL"}, {"mysql", "MySQL"}, {"redis", "Redis"}}

var (
	launchNameField  = field{Name: "name", Label: "Name", Help: "Lowercase letters, digits and dashes. The default comes from the source."}
	launchPlainField = field{
		Name: "plain", Label: "Build variables", Kind: fieldLines, Folded: true,
		Help: "NAME=value lines for a Compose file's image tags and build arguments. They are not secret.",
	}
)

// launchLabels has the builder's messages name this form's fields, instead of the flags of `mesh launch`.
var launchLabels = map[schema.LaunchOption]string{
	schema.OptionName: "the field Name", schema.OptionPort: "the field Port", schema.OptionHost: "the field Host name",
	schema.OptionWith: "a database option", schema.OptionPlain: "the build variable", schema.OptionVariables: "the field Variables",
	schema.OptionApp: "the field Application",
}

func repositoryLaunchForm(r *request) (*form, error) {
	if r.input.Has("url") {
		r.input.Set("url", withoutURLSecrets(r.value("url")))
	}
	fields := []field{
		{Name: "url", Label: "Git URL", Required: true, Help: "Of a Compose file, a Dockerfile, a Go, Node, Python or Rust project, or a static site."},
		launchNameField,
		{Name: "ref", Label: "Branch or tag", Folded: true, Help: "The default is the repository's main branch."},
		{Name: "app", Label: "Application", Folded: true, Help: "In a workspace with several, the directory of one, such as apps/web. Or the file to build from, such as ops/Dockerfile."},
	}
	if r.Can(api.RepositoryCredential.Action) {
		fields = append(fields,
			field{
				Name: "password", Label: "Access token", Secret: true, Folded: true,
				Help: "For an https:// URL; with http:// it is sent unencrypted. Or the SSH key's passphrase.",
			},
			field{Name: "user", Label: "User name", Folded: true, Help: "Only if the server needs one with the token."},
			field{Name: "key", Label: "SSH private key", Kind: fieldLines, Secret: true, Folded: true, Help: "For a private repository over SSH."},
			field{Name: "host-keys", Label: "SSH host keys", Kind: fieldLines, Folded: true, Help: "The server's keys, as ssh-keyscan prints them."},
		)
	}
	return r.launchForm(append(fields, launchPlainField)...), nil
}

// withoutURLSecrets removes the parts of a refused address that may be a token.
func withoutURLSecrets(address string) string {
	_, err := giturl.Parse(address)
	if refusal, ok := errors.AsType[*giturl.Error](err); ok && address != "" {
		address, _, _ = strings.Cut(strings.Replace(refusal.Address, "…@", "", 1), "?")
	}
	return address
}

func imageLaunchForm(r *request) (*form, error) {
	return r.launchForm(field{Name: "image", Label: "Image", Required: true, Help: "As for docker pull, such as nginx:1.27."}, launchNameField), nil
}

func composeLaunchForm(r *request) (*form, error) {
	return r.launchForm(
		field{
			Name: "compose", Label: "Compose file", Kind: fieldLines, Required: true, Secret: true, Pasted: true,
			Help: "Its services must use images. Literal environment values are stored encrypted. For any other secret, write ${NAME} and set it below.",
		},
		field{Name: "name", Label: "Name", Required: true, Help: "Lowercase letters, digits and dashes."}, launchPlainField,
	), nil
}

// launchForm adds the fields that all sources share. The URL's parameters are the defaults, so that a failed launch can be repeated.
func (r *request) launchForm(fields ...field) *form {
	fields = append(fields,
		field{Name: "variables", Label: "Variables", Kind: fieldLines, Secret: true, Pasted: true, Help: "NAME=value lines, as in a .env file. They are stored encrypted."},
		field{Name: "port", Label: "Port", Kind: fieldNumber, Folded: true, Help: "On which the application serves HTTP. The default is detected."},
		field{Name: "host", Label: "Host name", Folded: true, Help: "The default is the name, under the mesh's domain."},
	)
	for _, database := range launchDatabases {
		fields = append(fields, field{Name: database.Value, Label: "Provide a " + database.Label + " database", Kind: fieldCheckbox, Folded: true})
	}
	for i, each := range fields {
		if slices.Contains(repeatableFields, each.Name) {
			fields[i].Value = r.Query(each.Name)
		}
	}
	tabs := r.tabs(
		link{Label: "Git repository", URL: newRepositoryPath, allowed: r.Can(api.RepositoryAdd.Action)},
		link{Label: "Image", URL: newImagePath, allowed: r.Can(api.SnapshotPut.Action)},
		link{Label: "Compose file", URL: newComposePath, allowed: r.Can(api.SnapshotPut.Action)},
	)
	return &form{Title: "New application", Help: "Mesh reads the source, and shows a plan first.", Back: backToHome, Tabs: tabs, Fields: fields}
}

var backToHome = link{Label: "Modules", URL: "/"}

// repeatableFields may be in a URL.
var repeatableFields = []string{"url", "image", "ref", "app", "name", "port", "host", "postgresql", "mysql", "redis"}

// launchOptions reads the fields that all sources share.
func (r *request) launchOptions() (o api.InspectIn, err error) {
	o.Options = schema.LaunchOptions{Name: r.value("name"), Port: r.numberValue("port"), Host: hostName(r.value("host")), Labels: launchLabels}
	for _, database := range launchDatabases {
		if r.value(database.Value) != "" {
			o.Options.With = append(o.Options.With, database.Value)
		}
	}
	for line := range strings.Lines(r.value("plain")) {
		if line = strings.TrimSpace(line); strings.Contains(line, "=") {
			o.Options.Plain = append(o.Options.Plain, line)
		} else if line != "" {
			return o, invalidField("plain", "write each line as NAME=value")
		}
	}
	if o.Options.Variables, err = composefile.ParseEnvFile("Variables", []byte(r.value("variables"))); err != nil {
		return o, invalidField("variables", "%v", err)
	}
	return o, nil
}

func planRepositoryLaunch(r *request) (*plan, error) {
	o, err := r.launchOptions()
	if err != nil {
		return nil, err
	}
	o.Repository, o.Ref, o.Options.App = r.value("url"), r.value("ref"), r.value("app")
	address, err := giturl.Parse(o.Repository)
	if refusal, ok := errors.AsType[*giturl.Error](err); ok { // its address may have a token
		return nil, invalidField("url", "%s; write it as https://HOST/PATH or git@HOST:PATH, and enter any token under More options", refusal.Problem)
	}
	if r.value("password")+r.value("key") != "" {
		o.Credential = &schema.RepositoryCredential{User: r.value("user"), Password: r.value("password"), PrivateKey: r.value("key")}
		for line := range strings.Lines(r.value("host-keys")) {
			if line = strings.TrimSpace(line); line != "" && !strings.HasPrefix(line, "#") {
				o.Credential.HostKeys = append(o.Credential.HostKeys, line)
			}
		}
	}
	credentialField := "password"
	switch {
	case address.Scheme == giturl.SSH && r.value("key") != "" && o.Credential.HostKeys == nil:
		return nil, invalidField("host-keys", "enter the server's keys, so that Mesh can verify it")
	case address.Scheme == giturl.SSH:
		credentialField = "key"
	case r.value("key") != "":
		return nil, invalidField("key", "a key needs an SSH URL, such as git@HOST:PATH")
	}
	p, err := r.planLaunch(o, launchFields{source: "url", credential: credentialField})
	if err == nil && o.Credential != nil && strings.HasPrefix(o.Repository, "http://") {
		p.warn("the repository uses plain HTTP, so the token is sent unencrypted", "")
	}
	return p, err
}

func planImageLaunch(r *request) (*plan, error) {
	o, err := r.launchOptions()
	if err != nil {
		return nil, err
	}
	o.Image = r.value("image")
	return r.planLaunch(o, launchFields{source: "image"})
}

func planComposeLaunch(r *request) (*plan, error) {
	o, err := r.launchOptions()
	if err != nil {
		return nil, err
	}
	o.Compose = r.value("compose")
	return r.planLaunch(o, launchFields{source: "compose"})
}

// launchFields names the fields that depend on the kind of source.
type launchFields struct{ source, credential string }

// blame attributes a refused launch to a field.
func (f launchFields) blame(err error) error {
	refusal, ok := errors.AsType[*schema.LaunchError](err)
	switch {
	case !ok:
		return inField(f.source, err)
	case refusal.Option == schema.OptionCredential:
		return invalidField(f.credential, "%s", refusal.Message)
	case refusal.Option != "":
		return invalidField(string(refusal.Option), "%s", refusal.Message)
	}
	hints := slices.DeleteFunc(refusal.Hints, func(hint string) bool { return hint == "" })
	return inField(f.source, &api.Error{Code: api.CodeInvalidInput, Message: refusal.Message, Remedy: strings.Join(hints, "; ")})
}
