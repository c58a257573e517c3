package composefile

import "errors"

// ReadEnvFile returns the variables of a .env file as Compose reads them, except that references do not see this process's
// environment. The warnings name the variables that lose text that way. Neither they nor an error quote a value.
func ReadEnvFile(file string) (values map[string]string, warnings []string, _ error) {
	parsed, err := readEnvFile(file, noVariables, noVariables)
	if err != nil {
		return nil, nil, err
	}
	warnings, err = parsed.describeLosses()
	return parsed.values, mapStrings(warnings, func(warning string) string { return displayPath(file) + ": " + warning }), err
}

// ParseEnvFile is like [ReadEnvFile] for pasted text, which is easy to correct, so a warning is an error. Errors refer to
// the text by name.
func ParseEnvFile(name string, text []byte) (map[string]string, error) {
	parsed, err := parseEnvFile(name, text, noVariables, noVariables)
	if err != nil {
		return nil, err
	}
	warnings, err := parsed.describeLosses()
	if len(warnings) > 0 {
		return nil, errors.New(warnings[0])
	}
	return parsed.values, err
}
