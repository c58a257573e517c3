package composefile

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// names assigns valid, distinct names. Compose allows both a_b and a-b, which have one slug.
type names struct {
	byKey map[string]string
	taken map[string]bool
}

// assign returns the name of key. On first use that is wanted, numbered if it is taken.
func (n *names) assign(key, wanted string) string {
	if name, ok := n.byKey[key]; ok {
		return name
	}
	if n.byKey == nil {
		n.byKey, n.taken = map[string]string{}, map[string]bool{"artifact": true} // reserved by the schema
	}
	name := wanted
	for i := 2; n.taken[name]; i++ {
		name = wanted + "-" + strconv.Itoa(i)
	}
	n.byKey[key], n.taken[name] = name, true
	return name
}

// maxSlug leaves room for a number within the schema's 63 characters.
const maxSlug = 58

var notAlphanumeric = regexp.MustCompile(`[^a-z0-9]+`)

// slug converts text into a valid name for a resource, artifact or secret.
func slug(text string) string {
	text = strings.Trim(notAlphanumeric.ReplaceAllString(strings.ToLower(text), "-"), "-")
	if text == "" || text[0] < 'a' {
		text = "x" + text
	}
	return strings.TrimRight(text[:min(len(text), maxSlug)], "-")
}

func (c *converter) serviceID(name string) string { return c.ids.assign("service "+name, slug(name)) }

// containerIDs returns one id for each replica of a service.
func (c *converter) containerIDs(s types.ServiceConfig) []string {
	var ids []string
	for i := range min(s.GetScale(), maxReplicas) {
		id := c.serviceID(s.Name)
		if i > 0 {
			id = c.ids.assign(fmt.Sprint("replica ", i, " ", s.Name), slug(s.Name))
		}
		ids = append(ids, id)
	}
	return ids
}
