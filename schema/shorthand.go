package schema

import (
	"bytes"
	"encoding/json"
)

// In module.json, some objects can be abbreviated to a string that holds their main field. Encoding always
// writes the full object.

// UnmarshalJSON accepts a requirement object, or a string that sets only Name.
func (r *Requirement) UnmarshalJSON(data []byte) error {
	type plain Requirement
	return unmarshalStringOrObject(data, &r.Name, (*plain)(r))
}

// UnmarshalJSON accepts a claim object, or a string that sets only Role.
func (c *Claim) UnmarshalJSON(data []byte) error {
	type plain Claim
	return unmarshalStringOrObject(data, &c.Role, (*plain)(c))
}

// UnmarshalJSON accepts an "own-secrets" entry as an object, or as a string that sets only Path.
func (s *OwnSecret) UnmarshalJSON(data []byte) error {
	type plain OwnSecret
	return unmarshalStringOrObject(data, &s.Path, (*plain)(s))
}

func unmarshalStringOrObject(data []byte, stringTarget *string, objectTarget any) error {
	if bytes.HasPrefix(bytes.TrimSpace(data), []byte(`"`)) {
		return json.Unmarshal(data, stringTarget)
	}
	return json.Unmarshal(data, objectTarget)
}
