package compose

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// SettingValue validates rawValue against the setting's definition and returns the normalised text to
// substitute for ${name}.
func SettingValue(name string, setting schema.Setting, rawValue string) (string, error) {
	invalid := func(expected string) error {
		return fmt.Errorf("setting %s: %q is not %s", name, rawValue, expected)
	}
	var number float64
	value := rawValue
	switch setting.Type {
	case "integer":
		parsed, err := strconv.ParseInt(rawValue, 10, 64)
		if err != nil {
			return "", invalid("an integer")
		}
		number, value = float64(parsed), strconv.FormatInt(parsed, 10)
	case "number":
		parsed, err := strconv.ParseFloat(rawValue, 64)
		if err != nil {
			return "", invalid("a number")
		}
		number = parsed
	case "boolean":
		parsed, err := strconv.ParseBool(rawValue)
		if err != nil {
			return "", invalid("true or false")
		}
		value = strconv.FormatBool(parsed)
	}
	if setting.Type == "integer" || setting.Type == "number" {
		if setting.Minimum != nil && number < *setting.Minimum {
			return "", invalid(fmt.Sprintf("at least %v", *setting.Minimum))
		}
		if setting.Maximum != nil && number > *setting.Maximum {
			return "", invalid(fmt.Sprintf("at most %v", *setting.Maximum))
		}
	}
	if len(setting.Enum) > 0 && !slices.Contains(setting.Enum, value) {
		return "", invalid("one of " + strings.Join(setting.Enum, ", "))
	}
	return value, nil
}

// CheckSettings validates an assignment's settings against those that the module declares.
func CheckSettings(declared map[string]schema.Setting, given map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(given)) {
		raw := given[name]
		setting, ok := declared[name]
		if !ok {
			known := "none"
			if len(declared) > 0 {
				known = strings.Join(slices.Sorted(maps.Keys(declared)), ", ")
			}
			return fmt.Errorf("setting %s: the module has no such setting; available settings: %s", name, known)
		}
		if _, err := SettingValue(name, setting, raw); err != nil {
			return err
		}
	}
	return nil
}

// resolveSettings returns each setting's assigned or default value. It fails on the first invalid value.
func resolveSettings(declared map[string]schema.Setting, given map[string]string) (map[string]string, error) {
	values := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		setting := declared[name]
		raw, ok := given[name]
		if !ok {
			if len(setting.Default) == 0 {
				continue
			}
			raw = strings.TrimSpace(string(setting.Default))
			var text string
			if json.Unmarshal(setting.Default, &text) == nil {
				raw = text
			}
		}
		value, err := SettingValue(name, setting, raw)
		if err != nil {
			return nil, err
		}
		values[name] = value
	}
	return values, nil
}
