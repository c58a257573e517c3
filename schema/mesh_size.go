package schema

import "reflect"

const (
	// maxAddresses is the number of entries that an ingress accepts in one list.
	maxAddresses = 5000
	// maxEntryValues bounds one evaluation by CUE, which needs kilobytes for each value and more than linear time.
	maxEntryValues = 50_000
)

func isAddressList(parent *jsonShape, field *jsonNode) bool {
	return parent.goType == reflect.TypeFor[MeshAddressList]() && field.key == "from"
}

// checkMeshEntrySize rejects the oversized fields of mesh.json, or of one of its entries, before CUE evaluates them.
func (c *checker) checkMeshEntrySize(entry *jsonNode, s *jsonShape) {
	total := 0
	for _, field := range entry.children {
		if field.rejected {
			continue
		}
		if isAddressList(s, field) {
			c.checkAddressList(field)
			continue
		}
		size := countInlineValues(field, s.fields[field.key])
		if total+size > maxEntryValues {
			c.errs.add(field.start, field.path(), "is too large; one entry can have %d values", maxEntryValues)
			field.rejected = true
			continue
		}
		total += size
	}
}

func (c *checker) checkAddressList(list *jsonNode) {
	if count := len(list.children); count == 0 || count > maxAddresses {
		c.errs.add(list.start, list.path(), "has %d entries; list 1 to %d addresses or ranges", count, maxAddresses)
		return
	}
	for _, address := range list.children {
		if address.text == "" && !address.rejected {
			c.errs.add(address.start, address.path(), `must be a non-empty string, not ""`)
		}
	}
}

// countInlineValues omits the objects that are checked separately.
func countInlineValues(n *jsonNode, s *jsonShape) int {
	if s == nil || checkedSeparately[s.goType] {
		return 0
	}
	count := 1
	for _, child := range n.children {
		inner := s.elem
		if s.kind == shapeObject {
			inner = s.fields[child.key]
		}
		count += countInlineValues(child, inner)
	}
	return count
}
