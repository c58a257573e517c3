package schema

import (
	"reflect"
	"regexp"
	"slices"
	"strconv"
)

// Resource statuses make up most of a report, and CUE takes many times longer to validate them than the controller
// takes to store the report. This file accepts the ordinary ones without CUE. #ResourceStatus remains the definition:
// it judges everything else and words the errors, and FuzzOrdinaryResourceStatus checks that the two agree.

var (
	statusTypes  = []string{TypeDirectory, TypeFile, TypeArchive, TypeContainer, TypeService}
	statusPhases = []string{"applied", "running", "starting", "failing", "failed", "stopped", "removed"}
	statusTime   = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)$`)
)

// areOrdinaryResourceStatuses reports whether list contains only resource statuses that are known to be valid.
func areOrdinaryResourceStatuses(list *jsonNode, s *jsonShape) bool {
	return s.elem.goType == reflect.TypeFor[ResourceStatus]() &&
		!slices.ContainsFunc(list.children, func(n *jsonNode) bool { return !isOrdinaryResourceStatus(n) })
}

func isOrdinaryResourceStatus(n *jsonNode) bool {
	if n.rejected || n.objectField("id") == nil || n.objectField("type") == nil || n.objectField("phase") == nil {
		return false
	}
	return !slices.ContainsFunc(n.children, func(field *jsonNode) bool { return field.rejected || !isOrdinaryStatusField(field) })
}

// isOrdinaryStatusField relies on checkShape to have rejected values of the wrong JSON type.
func isOrdinaryStatusField(field *jsonNode) bool {
	switch field.key {
	case "id":
		return field.text != "" && field.text[0] != '\n'
	case "type":
		return slices.Contains(statusTypes, field.text)
	case "phase":
		return slices.Contains(statusPhases, field.text)
	case "since":
		return statusTime.MatchString(field.text)
	case "restarts", "lastExit":
		value, err := strconv.Atoi(field.text)
		return err == nil && value >= 0
	case "digest", "message", "drift":
		return field.kind == '"'
	}
	return false
}
