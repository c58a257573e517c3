// Package apidoc holds the parts of the OpenAPI document that reflection cannot supply: the doc comments of the
// built-in methods and their types, the values of enumerations, and which request fields are optional.
package apidoc

import (
	_ "embed"
	"encoding/json"
	"fmt"
)

// generated is written by `make generate`, from the Go source.
//
//go:embed docs.json
var generated []byte

// Docs describes the built-in API. A type is named like "api.Node", and a field like "api.Node.state", with
// the type that declares it and its JSON name.
type Docs struct {
	Methods      map[string]string   `json:"methods"`      // by route, such as "nodes/list"
	Descriptions map[string]string   `json:"descriptions"` // by type or field
	Enums        map[string][]string `json:"enums"`        // by field
}

// Load returns the generated descriptions.
func Load() (docs Docs, err error) {
	if err := json.Unmarshal(generated, &docs); err != nil {
		return docs, fmt.Errorf("read the embedded API descriptions: %w", err)
	}
	return docs, nil
}

// RequiredInRequests lists the exceptions to the rule that a request must have exactly those text, list and map
// fields that are not omitempty.
var RequiredInRequests = map[string]bool{
	"api.BuildWatchIn.ids":            false,
	"api.CommandRef.ids":              false,
	"api.CommandWatchIn.ids":          false,
	"api.DatabaseDropIn.module":       false,
	"api.DeliveryWatchIn.generations": false,
	"api.ImageChunkIn.data":           false,
	"api.NodeDrainIn.modules":         false,
	"api.NodeLabelIn.labels":          false,
	"api.Quota.limits":                false,
	"api.Quota.tenant":                false,
	"api.RegistryMirrorIn.mirror":     false,
	"api.RepositoryAutoIn.mode":       false,
	"api.RolloutStartIn.wave":         false,
	"api.SecretGiveIn.node":           false,
	"api.SecretRotateIn.node":         false,
	"api.SharedHost.modules":          false,

	"api.RepositoryCredentialIn.credential": true,
	"api.ReleaseRef.id":                     true,
	"api.ReleaseWatchIn.id":                 true,
}
