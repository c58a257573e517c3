package composefile

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// nameAllocator assigns unique names. Distinct Compose names, such as a_b and a-b, can collide once they are
// converted to valid Mesh names.
type nameAllocator struct {
	byKey map[string]string
	taken map[string]bool
}

// uniqueName returns the name assigned to key. A new key is assigned preferredName, plus a numeric suffix if
// that name is taken.
func (n *nameAllocator) uniqueName(key, preferredName string) string {
	if name, ok := n.byKey[key]; ok {
		return name
	}
	if n.byKey == nil {
		n.byKey, n.taken = map[string]string{}, map[string]bool{"artifact": true} // the module schema reserves the name "artifact"
	}
	name := preferredName
	for i := 2; n.taken[name]; i++ {
		name = preferredName + "-" + strconv.Itoa(i)
	}
	n.byKey[key], n.taken[name] = name, true
	return name
}

// maxSlug is the maximum length of a generated name. It leaves room for a numeric suffix within the module
// schema's limit of 63 characters.
const maxSlug = 58

var notAlphanumeric = regexp.MustCompile(`[^a-z0-9]+`)

// slugify converts text into a valid name for a resource, artifact or secret.
func slugify(text string) string {
	text = strings.Trim(notAlphanumeric.ReplaceAllString(strings.ToLower(text), "-"), "-")
	if text == "" || text[0] < 'a' {
		text = "x" + text
	}
	return strings.TrimRight(text[:min(len(text), maxSlug)], "-")
}

func (c *converter) serviceResourceID(name string) string {
	return c.ids.uniqueName("service "+name, slugify(name))
}

// containerIDs returns one id for each replica of a service.
func (c *converter) containerIDs(s types.ServiceConfig) []string {
	var ids []string
	for i := range min(s.GetScale(), maxReplicas) {
		id := c.serviceResourceID(s.Name)
		if i > 0 {
			id = c.ids.uniqueName(fmt.Sprint("replica ", i, " ", s.Name), slugify(s.Name))
		}
		ids = append(ids, id)
	}
	return ids
}

// ServiceID returns the ID of a service's container, unless another service has taken it.
func ServiceID(service string) string { return slugify(service) }
