package schema

import "encoding/json"

const (
	// LabelPaths is the label of a declared container or job that holds its [PathRules] as JSON.
	LabelPaths = "mesh.paths"
)

// PathRules are an operator's decisions about the files that a container writes outside its mounts.
type PathRules struct {
	Keep    []string `json:"keep,omitempty"`
	Discard []string `json:"discard,omitempty"`
	// Shared names the volumes of other containers' kept paths. This container gets them where they cover no data of its own.
	Shared []string `json:"shared,omitempty"`
	// Container is set for a job, which gets the kept paths of that container.
	Container string `json:"container,omitempty"`
}

// PathRulesOf returns the rules in a container's labels.
func PathRulesOf(labels map[string]string) (rules PathRules) {
	_ = json.Unmarshal([]byte(labels[LabelPaths]), &rules) // most containers have none
	return rules
}

// String returns the value of [LabelPaths].
func (r PathRules) String() string {
	text, _ := json.Marshal(r) // strings always encode
	return string(text)
}
