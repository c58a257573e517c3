package composefile

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Use is the purpose for which a Compose file uses a variable.
type Use int

// Only UseRunTime takes its value from the module's config. The others decide what is built.
const (
	UseRunTime  Use = iota // in the environment, a command, a health check or a config's content
	UseImage               // in an image's name or tag
	UsePort                // in a port
	UseBuildArg            // in a build argument
	UsePath                // in a mount
	UseOther
)

// Variable is one use of a variable in a Compose file.
type Variable struct {
	Name       string
	Where      string // FILE:LINE
	Use        Use
	Required   bool // as in ${NAME:?}, and the commit has no value
	HasDefault bool // the commit has a value, or the file allows for none
	NamesArg   bool // it fills a build argument of the same name
}

func (f field) use() Use {
	switch {
	case f.inService("environment"), f.inService("command"), f.inService("entrypoint"), f.inService("healthcheck", "test"), f.is("configs", "*", "content"):
		return UseRunTime
	case f.inService("image"):
		return UseImage
	case f.inService("ports"), f.inService("expose"), f.inService("x-ports"):
		return UsePort
	case f.inService("build", "args"):
		return UseBuildArg
	case f.inService("volumes"):
		return UsePath
	}
	return UseOther
}

// howToFix returns the remedy for a variable that decides what is built and has no value.
func howToFix(name string) string {
	return name + " decides what is built, so the config cannot set it; add it to compose.variables in module.json, " +
		"as mesh launch --plain " + name + "=VALUE and the dashboard's Build variables do"
}

// deferredValue is a value that is not known before a release. While the project is converted, a placeholder stands for it.
// One of the first four fields is set.
type deferredValue struct {
	expression schema.ConfigExpression // its text is not escaped, and may contain placeholders
	secret     string                  // one of Coolify's generated secrets
	address    string                  // one of Coolify's addresses
	supplied   string                  // a variable of compose.env

	lacksDefault bool // the expression was a plain ${NAME}, and the commit has no value for it
}

func (v deferredValue) name() string { return v.expression.Name + v.secret + v.address + v.supplied }

func (s *sourceProject) deferValue(value deferredValue) string {
	s.deferred = append(s.deferred, value)
	return s.marker + strconv.Itoa(len(s.deferred)-1) + "v"
}

// forEachPlaceholder replaces the placeholders in text. replace also gets the text before each.
func (s *sourceProject) forEachPlaceholder(text string, replace func(before string, value deferredValue) string) string {
	parts := strings.Split(text, s.marker)
	for i := 1; i < len(parts); i++ {
		value, rest := s.cutPlaceholder(parts[i])
		parts[i] = replace(parts[i-1], *value) + rest
	}
	return strings.Join(parts, "")
}

// cutPlaceholder parses the text that follows a marker.
func (s *sourceProject) cutPlaceholder(text string) (value *deferredValue, rest string) {
	digits, rest, _ := strings.Cut(text, "v")
	index, _ := strconv.Atoi(digits)
	return &s.deferred[index], rest
}

// show prepares a message for the user.
func (s *sourceProject) show(message string) string {
	return showPaths(s.forEachPlaceholder(message, func(_ string, v deferredValue) string { return "${" + v.name() + "}" }))
}

var (
	bareVariable   = regexp.MustCompile(`^[A-Za-z_]\w*`)
	bracedVariable = regexp.MustCompile(`^\{([A-Za-z_]\w*)(?:(:?[-+?])|\})`)
)

// cutVariable parses the variable that follows a dollar sign.
func cutVariable(text string) (x schema.ConfigExpression, rest string, found bool) {
	if name := bareVariable.FindString(text); name != "" {
		return schema.ConfigExpression{Name: name}, text[len(name):], true
	}
	match := bracedVariable.FindStringSubmatch(text)
	if match == nil {
		return x, text, false
	}
	x.Name, x.Operator, rest = match[1], match[2], text[len(match[0]):]
	if x.Operator == "" {
		return x, rest, true
	}
	for i, depth := 0, 1; i < len(rest); i++ {
		switch rest[i] {
		case '{':
			depth++
		case '}':
			if depth--; depth == 0 {
				x.Text = rest[:i]
				return x, rest[i+1:], true
			}
		}
	}
	return x, text, false
}

const maxNesting = 8

// interpolate replaces the variables in a value. compose-go cannot, because it would choose between a value and a default now.
func (p *project) interpolate(text string, f field, use Use) string {
	if len(f.expanding) > maxNesting {
		p.addErrorAt(f, "variables are nested more than %d deep; simplify the default", maxNesting)
		return ""
	}
	isSplit := len(f.expanding) == 0 && (f.is("services", "*", "command") || f.is("services", "*", "entrypoint"))
	var out strings.Builder
	for quote := rune(0); p.budget.err == nil; {
		literal, rest, found := strings.Cut(text, "$")
		if out.WriteString(literal); !found {
			break
		}
		quote = openQuoteAfter(quote, literal)
		x, after, isVariable := cutVariable(rest)
		switch {
		case isVariable:
			x.Optional = isSplit && quote == 0 // an empty word disappears when Compose splits the command
			value := p.evaluate(x, f, use)
			_ = p.budget.spend(nodeCost+len(value), f.position()) // ends the loop
			out.WriteString(value)
			text = after
		case strings.HasPrefix(rest, "{"):
			p.addErrorAt(f, `invalid variable; write ${NAME} or ${NAME:-default}, or "$$" for a literal "$"`)
			return ""
		default:
			out.WriteString("$")
			text = strings.TrimPrefix(rest, "$")
		}
	}
	return out.String()
}

// openQuoteAfter returns the shell quote that is open after text, or 0.
func openQuoteAfter(quote rune, text string) rune {
	escaped := false
	for _, r := range text {
		switch {
		case escaped:
			escaped = false
		case r == '\\' && quote != '\'':
			escaped = true
		case r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote = r
		}
	}
	return quote
}

// interpolateEntry returns the value of an environment variable or build argument. One without a value takes that of the
// variable with its name.
func (p *project) interpolateEntry(name, text string, hasValue bool, f field) (value string, set bool) {
	use := f.use()
	if use == UseBuildArg && p.source != nil {
		defer p.source.markArgVariables(name, len(p.source.result.Variables))
	}
	if use == UseRunTime && p.isCoolify && p.source.declareAddress(name, text, f) {
		return p.source.deferValue(deferredValue{address: name}), true
	}
	if hasValue {
		value = p.interpolate(text, f, use)
		x, rest, isVariable := cutVariable(strings.TrimPrefix(text, "$"))
		isPlain := isVariable && x.Operator+rest == ""
		if p.source == nil && use == UseRunTime && isPlain && value == "" {
			p.variables.emptied[name] = x.Name
		}
		return value, true
	}
	if !configName.MatchString(name) {
		return "", false
	}
	if _, set = f.values[name]; !set && p.source == nil {
		return "", false
	}
	return p.evaluate(schema.ConfigExpression{Name: name, Optional: use == UseRunTime}, f, use), set || use == UseRunTime
}

// markArgVariables sets [Variable.NamesArg] for the uses from an index on, which belong to one build argument.
func (s *sourceProject) markArgVariables(arg string, first int) {
	for i := first; i < len(s.result.Variables); i++ {
		s.result.Variables[i].NamesArg = s.result.Variables[i].Name == arg
	}
}

var configName = regexp.MustCompile(`^[A-Za-z_][\w.-]*$`)

// evaluate returns a variable's value, or a placeholder if the config can still change it.
func (p *project) evaluate(x schema.ConfigExpression, f field, use Use) string {
	s := p.source
	if s == nil {
		return p.evaluateNow(x, f, use)
	}
	value, set := f.values[x.Name]
	switch _, isSupplied := s.supplied[x.Name]; {
	case p.budget.spend(len(value)+len(s.defaults[x.Name]), f.position()) != nil:
		return ""
	case isSupplied && use == UseRunTime && strings.HasSuffix(x.Operator, "+"):
		f.expanding = append(slices.Clip(f.expanding), x.Name)
		return p.interpolate(x.Text, f, use)
	case isSupplied && use == UseRunTime:
		return s.deferValue(deferredValue{supplied: x.Name})
	case x.Name == "PWD" && use == UseRunTime:
		return projectDirectory(f.values["COMPOSE_PROJECT_NAME"])
	case x.Name == "PWD", x.Name == "COMPOSE_PROJECT_NAME":
		return value
	case s.isEncrypted(value):
		return p.evaluateEncrypted(x, value, f, use)
	case !set && s.isCoolify:
		if placeholder, isMagic := p.evaluateCoolifyVariable(&x, f, use); isMagic {
			return placeholder
		}
	}
	operator, orEmpty := strings.CutPrefix(x.Operator, ":")
	if value == "" && orEmpty {
		set = false
	}
	if use == UseRunTime && x.Optional && !f.inService("environment") && operator != "?" && strings.ContainsAny(x.Text+value, " \t\n\"'") {
		p.addWarning(f.keyPath(), "${%s} stands for several arguments, so the config cannot change it; use sh -c, or one variable for each", x.Name)
		use = UseOther
	}
	s.result.Variables = append(s.result.Variables, Variable{
		Name: x.Name, Where: f.position(), Use: use, Required: operator == "?" && !set, HasDefault: set || operator == "-" || operator == "+",
	})
	f.expanding = append(slices.Clip(f.expanding), x.Name)
	lacksDefault := x.Operator == "" && value == ""
	switch {
	case operator == "+" && set, operator == "-" && !set && use != UseRunTime:
		return p.interpolate(x.Text, f, use)
	case use != UseRunTime:
		if operator == "?" && !set {
			s.addErrorAt(f, "a required variable has no value; %s", howToFix(x.Name))
		}
		return value
	case set:
		if x.Operator, x.Text = "-", value; orEmpty {
			x.Operator = ":-"
		}
	case operator == "?":
		x.Text = ""
	default:
		x.Text = p.interpolate(x.Text, f, use)
	}
	return s.deferValue(deferredValue{expression: x, lacksDefault: lacksDefault})
}

// replacePlaceholders turns the placeholders in the converted resources into references.
func (c *converter) replacePlaceholders() {
	for i, r := range c.module.Resources {
		text, _ := json.Marshal(r) // a resource can always be encoded
		replaced := c.source.forEachPlaceholder(string(text), func(before string, value deferredValue) string {
			quoted, _ := json.Marshal(c.referenceTo(before, value, i))
			return string(quoted[1 : len(quoted)-1])
		})
		c.module.Resources[i] = schema.Resource{}
		_ = json.Unmarshal([]byte(replaced), &c.module.Resources[i]) // only the text of strings has changed
	}
}

// referenceTo returns the reference for a value in one of the module's resources.
func (c *converter) referenceTo(before string, value deferredValue, resource int) string {
	keyPath := func() string {
		keyPath, _ := c.composeKeyOf("resources[" + strconv.Itoa(resource) + "]")
		return keyPath
	}
	if strings.HasSuffix(before, "$") {
		c.addError(keyPath(), `a literal "$" cannot directly precede ${%s}; make it part of the variable's value`, value.name())
	}
	switch {
	case value.secret != "":
		return c.declareGeneratedSecret(value.secret)
	case value.address != "":
		return c.addressReference(value.address)
	case c.budget.spend(nodeCost+len(value.expression.Text)+len(c.source.supplied[value.supplied]), "${"+value.name()+"}") != nil:
		c.addError("services", "%v", c.budget.err)
		return ""
	case value.supplied != "":
		return c.source.supplied[value.supplied]
	}
	x := value.expression
	x.Text = c.source.forEachPlaceholder(schema.Escape(x.Text), func(before string, inner deferredValue) string { return c.referenceTo(before, inner, resource) })
	return x.Reference().String()
}
