package reconcile

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"
)

// maxUndescribedResponseFields is the number of response fields whose name and type must speak for themselves.
// Lower it when you describe some of them.
const maxUndescribedResponseFields = 168

// defaultDescriptions describes the fields that have no comment, by JSON name and type. A field with such a name
// and another meaning needs a comment.
var defaultDescriptions = map[[2]string]string{
	{"appliedAt", "date-time"}:   "when the node reported that it had applied the push",
	{"by", "string"}:             "who requested it, usually an operator",
	{"commit", "string"}:         "hash of the Git commit",
	{"created", "date-time"}:     "when it was created",
	{"ended", "date-time"}:       "when it ended",
	{"environment", "string"}:    "name of the environment",
	{"expires", "date-time"}:     "when it expires",
	{"finished", "date-time"}:    "when it ended",
	{"generation", "integer"}:    "sequence number of the node's declaration",
	{"id", "integer"}:            "unique identifier",
	{"id", "string"}:             "unique identifier",
	{"lastReport", "date-time"}:  "when the controller last received a report from the node",
	{"manifest", "string"}:       "digest of the module's manifest",
	{"mesh", "string"}:           "name of the mesh",
	{"message", "string"}:        "explanation for people; the wording can change",
	{"module", "string"}:         "name of the module",
	{"node", "string"}:           "name of the node",
	{"nodes", "array of string"}: "names of the nodes",
	{"path", "string"}:           "the module's directory in its repository",
	{"pushedAt", "date-time"}:    "when the declaration was pushed",
	{"pushedBy", "string"}:       "who pushed the declaration",
	{"remedy", "string"}:         "suggested fix, often a command",
	{"repository", "string"}:     "URL of the Git repository",
	{"restarts", "integer"}:      "number of restarts",
	{"started", "date-time"}:     "when it started",
	{"tenant", "string"}:         "name of the tenant",
}

// plainType names the type as in the keys of defaultDescriptions. It is empty for a struct.
func (s *jsonSchema) plainType() string {
	if s.Items != nil {
		return "array of " + s.Items.plainType()
	}
	return cmp.Or(s.Format, s.Type)
}

// addDefaultDescriptions describes each field without a comment by its enum values, or else by its name.
func (s apiSource) addDefaultDescriptions(t *testing.T, schemas map[string]jsonSchema) {
	t.Helper()
	for name, schema := range schemas {
		for field, property := range schema.Properties {
			key := s.fieldKey(name, field)
			if key == "" || s.docs[key] != "" {
				continue
			}
			s.docs[key] = defaultDescriptions[[2]string{field, property.plainType()}]
			if values := slices.DeleteFunc(s.enumValues(t, key), func(value string) bool { return value == "" }); len(values) > 0 {
				s.docs[key] = "one of: " + strings.Join(values, ", ")
			}
		}
	}
}

// checkFieldsAreDescribed requires a description of every request field, and limits the response fields without one.
func (s apiSource) checkFieldsAreDescribed(t *testing.T, operations map[string]operation, schemas map[string]jsonSchema) {
	t.Helper()
	requestTypes := map[string]bool{}
	for _, op := range operations {
		collectTypes(op.Body.Content["application/json"].Schema, schemas, requestTypes)
	}
	inResponses := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(schemas)) {
		for _, field := range slices.Sorted(maps.Keys(schemas[name].Properties)) {
			switch key := cmp.Or(s.fieldKey(name, field), name+"."+field); {
			case s.docs[key] != "":
			case requestTypes[name]:
				t.Errorf("the request field %s has no description: add a comment to it", key)
			default:
				inResponses[key] = true
			}
		}
	}
	if len(inResponses) > maxUndescribedResponseFields {
		t.Errorf("%d response fields have no description, want at most %d; add a comment to the new ones among %v",
			len(inResponses), maxUndescribedResponseFields, slices.Sorted(maps.Keys(inResponses)))
	}
}

// collectTypes adds to found the name of every struct that a value of the given schema can contain.
func collectTypes(schema jsonSchema, schemas map[string]jsonSchema, found map[string]bool) {
	if name := schema.typeName(); name != "" && !found[name] {
		found[name] = true
		collectTypes(schemas[name], schemas, found)
	}
	for _, inner := range slices.Concat(schema.AnyOf, slices.Collect(maps.Values(schema.Properties))) {
		collectTypes(inner, schemas, found)
	}
	if element := cmp.Or(schema.Items, schema.AdditionalProperties); element != nil {
		collectTypes(*element, schemas, found)
	}
}
