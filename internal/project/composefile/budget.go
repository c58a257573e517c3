package composefile

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"

	"go.yaml.in/yaml/v4"
)

// maxProjectSize limits a project's size after aliases, extends, includes, port ranges and variables are expanded.
// compose-go has no such limit, and each of them can multiply a small file. A module.json is far smaller.
const maxProjectSize = 8 << 20

// Costs in bytes, in addition to the text.
const (
	nodeCost    = 64
	portCost    = 4 * nodeCost
	includeCost = 16 << 10 // compose-go validates each included project, which is slow
)

// sizeBudget tracks a project's expanded size.
type sizeBudget struct {
	limit int // zero means maxProjectSize
	used  int
	err   error // the first refusal
}

// spend adds size bytes. If the project is too large, it returns an error that names the cause.
func (b *sizeBudget) spend(size int, cause string) error {
	limit := cmp.Or(b.limit, maxProjectSize)
	if b.used = min(b.used+size, limit+1); b.used > limit && b.err == nil {
		b.err = fmt.Errorf("%s expands the project to more than %d MiB; remove the repetition, or split the project", cause, limit>>20)
	}
	return b.err
}

// expandedSize returns the cost of a YAML tree with its aliases and port ranges expanded, up to just over the limit.
func (p *project) expandedSize(n *yaml.Node) int {
	n = cmp.Or(n.Alias, n)
	if size, known := p.sizes[n]; known {
		return size
	}
	p.sizes[n] = maxProjectSize + 1 // the result for a node that contains an alias of itself
	size := nodeCost + len(n.Value)
	for i, child := range n.Content {
		size += p.expandedSize(child)
		if n.Kind == yaml.MappingNode && i%2 == 1 && n.Content[i-1].Value == "ports" {
			size += portRangesSize(child)
		}
		size = min(size, maxProjectSize+1)
	}
	p.sizes[n] = size
	return size
}

var containerPortRange = regexp.MustCompile(`(\d{1,5})-(\d{1,5})(/\w+)?$`)

// portRangesSize returns the cost of a port or a list of ports. One with variables is charged once they are replaced.
func portRangesSize(ports *yaml.Node) (size int) {
	ports = cmp.Or(ports.Alias, ports)
	for _, entry := range append([]*yaml.Node{ports}, ports.Content...) {
		if match := containerPortRange.FindStringSubmatch(cmp.Or(entry.Alias, entry).Value); match != nil {
			first, _ := strconv.Atoi(match[1])
			last, _ := strconv.Atoi(match[2])
			size = min(size+max(0, last-first)*portCost, maxProjectSize+1)
		}
	}
	return size
}
