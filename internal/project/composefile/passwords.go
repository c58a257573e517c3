package composefile

import (
	"regexp"
	"slices"
	"strings"
)

// Patterns for the names of environment variables. Other credentials, such as SMTP_PASSWORD, usually turn a feature off if they are empty.
var (
	// accountPassword matches the variables that give a server's own account its password.
	accountPassword = regexp.MustCompile(`^(POSTGRES(QL)?|MYSQL|MARIADB|ELASTIC|(MSSQL_)?SA)_PASSWORD$|(^|_)(ADMIN|ROOT|SUPERUSER)_(PASSWORD|PASS|PWD)$`)
	// signingKey matches the keys with which anyone could forge a session.
	signingKey = regexp.MustCompile(`^(SECRET_KEY(_BASE)?|(NEXT|BETTER_)?AUTH_SECRET|APP_(KEY|SECRET))$|(^|_)(JWT|SESSION|COOKIE)_SECRET(_KEY)?$`)
	// anyPassword applies only to a database's service.
	anyPassword = regexp.MustCompile(`(?i)(passw(or)?d|_pass|_pwd?)$`)
)

// mustNotBeEmpty reports whether an empty value of an environment variable lets strangers in.
func mustNotBeEmpty(name string, inDatabase bool) bool {
	return accountPassword.MatchString(name) || signingKey.MatchString(name) || (inDatabase && anyPassword.MatchString(name))
}

func (c *containerConverter) runsDatabase() bool {
	return slices.ContainsFunc(c.imageNames(c.service), IsDatabaseImage)
}

// requirePasswords treats ${NAME} as ${NAME:?} where it would leave a password or signing key empty. The module is then held back
// until the config has a value. ${NAME:-} still allows an empty one.
func (c *containerConverter) requirePasswords() {
	s := c.source
	inDatabase := c.runsDatabase()
	for name, text := range sortedByKey(c.service.Environment) {
		if text == nil {
			continue
		}
		for _, value := range s.emptyValuesIn(*text) {
			isWhole := s.forEachPlaceholder(*text, func(string, deferredValue) string { return "" }) == ""
			isOmitted := value.expression.Optional && !inDatabase // the program gets no such variable
			if (isWhole && !isOmitted && mustNotBeEmpty(name, inDatabase)) || (inDatabase && anyPassword.MatchString(value.name())) {
				c.requireValue(c.keyPath("environment"), value)
			}
		}
	}
	if !inDatabase {
		return
	}
	for _, value := range s.emptyValuesIn(strings.Join(slices.Concat(c.service.Entrypoint, c.service.Command), " ")) {
		if anyPassword.MatchString(value.name()) { // as after --requirepass
			c.requireValue(c.keyPath("command"), value)
		}
	}
}

// emptyValuesIn returns the variables in text that are empty unless the config sets them.
func (s *sourceProject) emptyValuesIn(text string) (values []*deferredValue) {
	for _, part := range strings.Split(text, s.marker)[1:] {
		if value, _ := s.cutPlaceholder(part); value.lacksDefault {
			values = append(values, value)
		}
	}
	return values
}

func (c *containerConverter) requireValue(keyPath string, value *deferredValue) {
	value.expression.Operator = ":?"
	c.source.result.Variables = append(c.source.result.Variables, Variable{Name: value.name(), Where: c.locate(keyPath), Required: true})
}

// refuseEmptyPassword is the counterpart of requirePasswords for an import, which has already replaced the variables.
func (c *containerConverter) refuseEmptyPassword(name string) {
	if variable := c.variables.emptied[name]; variable != "" && mustNotBeEmpty(name, c.runsDatabase()) {
		c.addError(c.keyPath("environment."+name), "would be empty; set %s in .env, or write ${%[1]s:?} to make it a secret that you give later", variable)
	}
}
