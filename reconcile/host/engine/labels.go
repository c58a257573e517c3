package engine

import "github.com/moby/moby/client"

// Carries reports whether the container has all of the labels.
func (c Container) Carries(labels map[string]string) bool { return matchesLabels(c.Labels, labels) }

// matchesLabels reports whether actual contains all wanted labels. A missing [LabelKey] matches, because
// older mesh-host versions did not set it.
func matchesLabels(actual, wanted map[string]string) bool {
	for key, value := range wanted {
		if found, labelled := actual[key]; found != value && (labelled || key != LabelKey) {
			return false
		}
	}
	return true
}

// labelFilters returns server-side filters for all labels except the optional [LabelKey].
func labelFilters(labels map[string]string) client.Filters {
	filters := client.Filters{}
	for key, value := range labels {
		if key != LabelKey {
			filters = filters.Add("label", key+"="+value)
		}
	}
	return filters
}
