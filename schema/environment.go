package schema

import "fmt"

// NameInEnvironment returns the name that a module has in an environment, such as shop-staging. An empty
// environment leaves the name unchanged.
func NameInEnvironment(module, environment string) (string, error) {
	if environment == "" {
		return module, nil
	}
	name := module + "-" + environment
	if !namePattern().MatchString(name) {
		return "", fmt.Errorf("%s is not a valid module name of up to 63 characters; shorten the module's or the environment's name", quote(name))
	}
	return name, nil
}
