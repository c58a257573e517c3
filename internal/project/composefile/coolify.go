package composefile

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/format"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/schema"
)

// coolify holds what Coolify's templates add to the Compose format.
type coolify struct {
	isCoolify   bool
	isTemplate  bool              // the file has the header of Coolify's own templates
	webPort     int               // from the template's "# port:" comment
	defaults    map[string]string // in Coolify, an entry of one service's environment defines that variable for all
	addresses   []address
	owners      map[string]address       // the results of addressOwner
	unmonitored map[string]bool          // the services with exclude_from_hc
	contents    map[[2]string]inlineFile // of inline files, by service and target
}

type inlineFile struct{ text, mode string }

// address is a use of SERVICE_URL_NAME or SERVICE_FQDN_NAME, which may end in a port.
type address struct {
	name, service, path string
	port                int
	declared            bool // the service lists the variable in order to be served at it
}

var (
	addressVariable = regexp.MustCompile(`^SERVICE_(URL|FQDN)_(\w+?)(?:_(\d{2,5}))?$`)
	secretVariables = regexp.MustCompile(`^SERVICE_(PASSWORD|PASSWORDWITHSYMBOLS|BASE64|REALBASE64|HEX|USER|LOWERCASEUSER)(?:_(32|64|128))?_\w`)
	// coolifyMarker matches a generated secret, or an address without a value.
	coolifyMarker  = regexp.MustCompile(`(?m)\$\{?SERVICE_(PASSWORD|BASE64|USER)_|^\s*(- ["']?)?SERVICE_(URL|FQDN)_\w+["':]?\s*(=/.*)?$`)
	templateHeader = regexp.MustCompile(`(?m)^# (slogan|category): `)
	portComment    = regexp.MustCompile(`(?m)^# port: *(\d{1,5})`)
)

func (s *coolify) scanForCoolify(text []byte, documents []*yaml.Node) {
	isTemplate := templateHeader.Match(text)
	if !isTemplate && !coolifyMarker.Match(text) {
		return
	}
	if !s.isCoolify {
		*s = coolify{
			isCoolify: true, defaults: map[string]string{}, owners: map[string]address{}, unmonitored: map[string]bool{}, contents: map[[2]string]inlineFile{},
		}
	}
	s.isTemplate = s.isTemplate || isTemplate
	if match := portComment.FindSubmatch(text); match != nil {
		s.webPort, _ = strconv.Atoi(string(match[1]))
	}
	for _, document := range documents {
		for _, service := range mergedEntries(mappingValue(document, "services")) {
			environment := cmp.Or(mappingValue(service, "environment"), &yaml.Node{})
			for name, value := range mergedEntries(environment) {
				s.addDefaults(name, value.Value)
			}
			for i := 0; environment.Kind == yaml.SequenceNode && i < len(environment.Content); i++ {
				name, value, _ := strings.Cut(environment.Content[i].Value, "=")
				s.addDefaults(name, value)
			}
		}
	}
}

// addDefaults records the first value of an environment variable, and the default of a variable that is its whole value.
func (s *coolify) addDefaults(name, value string) {
	x, rest, found := cutVariable(strings.TrimPrefix(value, "$"))
	if isWhole := found && rest == "" && strings.HasPrefix(value, "$"); isWhole && strings.HasSuffix(x.Operator, "-") {
		s.defaults[x.Name] = cmp.Or(s.defaults[x.Name], x.Text)
	}
	if !strings.Contains(value, "$"+name) && !strings.Contains(value, "${"+name) {
		s.defaults[name] = cmp.Or(s.defaults[name], value)
	}
}

func (s *sourceProject) addAddress(variable string, f field, declared bool, path string) bool {
	match := addressVariable.FindStringSubmatch(variable)
	if match != nil && len(s.addresses) == maxServices {
		s.addErrorAt(f, "the project has more than %d addresses; split it", maxServices-1)
	} else if match != nil && f.inService() {
		port, _ := strconv.Atoi(match[3])
		s.addresses = appendUnique(s.addresses, address{match[2], f.keys[1], strings.TrimSuffix(path, "/"), port, declared})
	}
	return match != nil
}

// declareAddress reports whether an entry of a service's environment asks for an address.
func (s *sourceProject) declareAddress(name, value string, f field) bool {
	if value == "$"+name || value == "${"+name+"}" {
		value = ""
	}
	return (value == "" || strings.HasPrefix(value, "/")) && s.addAddress(name, f, true, value)
}

// evaluateCoolifyVariable returns the placeholder for an address or generated secret. It gives another variable the
// default that Coolify would.
func (p *project) evaluateCoolifyVariable(x *schema.ConfigExpression, f field, use Use) (placeholder string, isMagic bool) {
	s := p.source
	isAddress, isSecret := addressVariable.MatchString(x.Name), secretVariables.MatchString(x.Name)
	switch allowsAddress := use == UseRunTime || f.inService("labels") || f.inService("hostname") || f.inService("extra_hosts"); {
	case isAddress && allowsAddress:
		s.addAddress(x.Name, f, false, "")
		return s.deferValue(deferredValue{address: x.Name}), true
	case isSecret && use == UseRunTime: // the config can supply the password of existing data
		generated := s.deferValue(deferredValue{secret: x.Name})
		return s.deferValue(deferredValue{expression: schema.ConfigExpression{Name: x.Name, Operator: ":-", Text: generated}}), true
	case isAddress, isSecret:
		s.addErrorAt(f, "%s is not known before a release, so this key cannot use it; read it from the environment, or write a value here", x.Name)
		return "", true
	case strings.HasPrefix(x.Name, "SERVICE_SUPABASE"): // a token that must be signed with another secret
		x.Operator = ":?"
	case s.isTemplate && strings.HasSuffix(x.Operator, "?") && x.Text != "": // Coolify fills in the text as the value
		x.Operator = ":-"
	case x.Operator == "" && s.defaults[x.Name] != "" && !slices.Contains(f.expanding, x.Name):
		x.Operator, x.Text = ":-", s.defaults[x.Name]
	}
	return "", false
}

// takeCoolifyKey records a key of mapping that only Coolify knows, and reports whether it is one.
func (p *project) takeCoolifyKey(f field, value, mapping *yaml.Node) bool {
	switch s := &p.coolify; {
	case !s.isCoolify:
		return false
	case f.is("services", "*", "exclude_from_hc"):
		s.unmonitored[f.keys[1]] = value.Value == "true"
	case f.is("services", "*", "volumes", "*", "content"):
		target := p.interpolate(cmp.Or(mappingValue(mapping, "target"), &yaml.Node{}).Value, f, UseOther)
		s.contents[[2]string{f.keys[1], escapedAbsolutePath(target)}] = inlineFile{value.Value, cmp.Or(mappingValue(mapping, "mode"), &yaml.Node{}).Value}
	default:
		return f.is("services", "*", "volumes", "*", "*") && slices.Contains([]string{"is_directory", "isDirectory", "mode"}, f.keys[4])
	}
	return true
}

// spliceMergedList converts a mapping that merges a list with "<<" into a list, as Coolify's YAML parser does. It returns any
// other node as it is.
func spliceMergedList(n *yaml.Node) *yaml.Node {
	list, mergesList := &yaml.Node{Kind: yaml.SequenceNode}, false
	for i := 1; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		key, value := n.Content[i-1], cmp.Or(n.Content[i].Alias, n.Content[i])
		if key.Value == "<<" && value.Kind == yaml.SequenceNode && len(value.Content) > 0 && value.Content[0].Kind == yaml.ScalarNode {
			list.Content, mergesList = slices.Concat(value.Content, list.Content), true
			continue
		}
		entry := stringNode(key.Value + "=" + value.Value)
		entry.Line, list.Content = key.Line, append(list.Content, entry)
	}
	if mergesList {
		return list
	}
	return n
}

// declareVolumes adds the named volumes that a rewritten template uses without declaring them.
func (s *coolify) declareVolumes(document *yaml.Node) {
	if !s.isCoolify {
		return
	}
	declared, known := &yaml.Node{Kind: yaml.MappingNode}, map[string]bool{"": true}
	if own := takeKey(document, "volumes"); own != nil && own.Kind != yaml.ScalarNode {
		declared = own
	}
	for name := range mergedEntries(declared) {
		known[name] = true
	}
	for _, service := range mergedEntries(mappingValue(document, "services")) {
		for _, item := range cmp.Or(mappingValue(service, "volumes"), &yaml.Node{}).Content {
			v, _ := format.ParseVolume(item.Value) // rewriting has reported any error
			if kind, source := mappingValue(item, "type"), mappingValue(item, "source"); kind != nil && source != nil {
				v.Type, v.Source = kind.Value, source.Value
			}
			if rest, isShort := strings.CutPrefix(item.Value, v.Source); isShort && v.Type == types.VolumeTypeVolume && strings.Contains(v.Source, "/") {
				v.Source = slugify(v.Source) // Coolify accepts names such as data/logs
				item.Value = v.Source + rest
			}
			if v.Type == types.VolumeTypeVolume && !known[v.Source] {
				declared.Content, known[v.Source] = append(declared.Content, stringNode(v.Source), &yaml.Node{Kind: yaml.MappingNode}), true
			}
		}
	}
	document.Content = append(document.Content, stringNode("volumes"), declared)
}

// declareGeneratedSecret adds the shared secret for a variable, in the form that Coolify gives it, and returns its reference.
func (c *converter) declareGeneratedSecret(variable string) string {
	match := secretVariables.FindStringSubmatch(variable)
	format := "alphanumeric:" + cmp.Or(match[2], "32")
	switch match[1] {
	case "USER", "LOWERCASEUSER":
		format = "letters:16"
	case "HEX":
		format = "hex:" + cmp.Or(match[2], "32")
	case "REALBASE64":
		format = "base64:" + cmp.Or(match[2], "32")
	}
	name := c.secretNames.uniqueName(variable, slugify(strings.TrimPrefix(variable, "SERVICE_")))
	c.module.OwnSecrets[name] = schema.OwnSecret{Shared: true, Format: format}
	return "${secret." + name + "}"
}

// addressOwner returns the service that is served at an address, with the port and path that the project specifies.
func (c *converter) addressOwner(name string) address {
	owner, known := c.source.owners[name]
	if known {
		return owner
	}
	isNamed := func(service string) bool { return slugify(service) == slugify(name) }
	rank := func(a address) int {
		return slices.Index([]bool{a.declared && isNamed(a.service), a.declared && a.port != 0, a.declared, true}, true)
	}
	for _, a := range c.source.addresses {
		if a.name == name && (owner.name == "" || rank(a) < rank(owner)) {
			owner = a
		}
	}
	for _, s := range c.services {
		if !owner.declared && isNamed(s.Name) {
			owner.service = s.Name
		}
	}
	for _, a := range c.source.addresses {
		if a.name == name && (!a.declared || a.service == owner.service) {
			owner.port = cmp.Or(owner.port, a.port)
		}
	}
	c.source.owners[name] = owner
	return owner
}

// collectCoolifyRoutes gives a route to each service that has an address.
func (c *converter) collectCoolifyRoutes() {
	for _, a := range c.source.addresses {
		owner := c.addressOwner(a.name)
		if differs := a.path != owner.path || (a.port != 0 && a.port != owner.port); !a.declared || !differs {
			a = owner
		}
		s, enabled := c.Services[a.service]
		if !enabled {
			continue
		}
		if a.service != owner.service {
			c.addWarning("services."+a.service,
				"it shares the address %s with %s, but gets its own host name; to share one, give both the same \"host\" in compose.routes",
				a.name, owner.service)
		}
		if a.port == 0 && slices.ContainsFunc(c.routes[a.service], func(r schema.Route) bool { return r.Path == a.path }) {
			continue
		}
		c.addRoute(a.service, schema.Route{Port: cmp.Or(a.port, c.coolifyPort(s)), Path: a.path, StripPath: a.path != ""})
	}
}

// coolifyPort returns the port of an address that names none. The template's comment describes only its main service.
func (c *converter) coolifyPort(s types.ServiceConfig) int {
	isOthers := slices.ContainsFunc(c.source.addresses, func(a address) bool { return a.declared && a.service != s.Name && a.port == c.source.webPort })
	hasOthers := slices.ContainsFunc(c.source.addresses, func(a address) bool { return a.declared && a.service != s.Name })
	switch {
	case len(c.routes[s.Name]) > 0:
		return c.routes[s.Name][0].Port
	case isOthers:
		return cmp.Or(likelyWebPort(s), 80)
	case hasOthers:
		return cmp.Or(likelyWebPort(s), c.source.webPort, 80)
	}
	return cmp.Or(c.source.webPort, likelyWebPort(s), 80)
}

// addressReference returns the reference for SERVICE_URL_NAME or SERVICE_FQDN_NAME.
func (c *converter) addressReference(variable string) string {
	match := addressVariable.FindStringSubmatch(variable)
	owner := c.addressOwner(match[2])
	if !slices.ContainsFunc(c.routes[owner.service], func(r schema.Route) bool { return r.Port != 0 }) {
		c.addWarning("services."+owner.service, "%s is empty, because its service has no route", variable)
		return ""
	}
	reference := schema.Reference{Kind: schema.RefRoute, Name: c.serviceResourceID(owner.service), Field: "host"}
	if match[1] == "FQDN" {
		return reference.String()
	}
	reference.Field = "url"
	return reference.String() + schema.Escape(owner.path)
}
