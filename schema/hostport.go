package schema

import (
	"encoding/json"
	"regexp"
)

// settingReference matches a string that consists of one reference to a setting.
var settingReference = regexp.MustCompile(`^\$\{([a-z][a-z0-9_-]{0,62})\}$`)

// UnmarshalJSON accepts "host": "${NAME}" as short for "host-setting": "NAME". Encoding writes the long form,
// because older controllers cannot load a stored manifest whose "host" is not a number.
func (p *Port) UnmarshalJSON(data []byte) error {
	type plain Port
	decoded := struct {
		*plain
		Host json.RawMessage `json:"host"`
	}{plain: (*plain)(p)}
	if err := json.Unmarshal(data, &decoded); err != nil || decoded.Host == nil {
		return err
	}
	var text string
	if json.Unmarshal(decoded.Host, &text) == nil && settingReference.MatchString(text) {
		p.HostSetting = settingReference.FindStringSubmatch(text)[1]
		return nil
	}
	return json.Unmarshal(decoded.Host, &p.Host)
}

// checkHostSettings requires each setting that supplies a host port to be an integer.
func (mc moduleChecker) checkHostSettings() {
	for i, r := range mc.resources {
		for j, p := range r.Ports {
			if p.HostSetting == "" {
				continue
			}
			at := mc.at.child("resources", i, "ports", j)
			n, _ := mc.root.lookupPath(at...)
			setting, declared := mc.settings[p.HostSetting]
			short := n.objectField("host") != nil
			switch {
			case short && n.objectField("host-setting") != nil:
				mc.addError(at, `a port can have only one of "host" and "host-setting"`)
			case short && !declared: // checkReferences reports this
			case setting.Type != "integer":
				mc.addError(at, `the host port needs a setting %s of type "integer"`, quote(p.HostSetting))
			}
		}
	}
}
