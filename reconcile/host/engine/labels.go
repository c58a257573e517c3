package engine

import "github.com/moby/moby/client"

// Carries reports whether the container has all of the labels.
func (c Container) Carries(labels map[string]string) bool { return matchesLabels(c.Labels, labels) }

// matchesLabels reports whether labels includes every required label. [LabelKey] may be absent, because older
// mesh-host versions did not set it.
func matchesLabels(labels, required map[string]string) bool {
	for key, value := range required {
		if found, labelled := labels[key]; found != value && (labelled || key != LabelKey) {
			return false
		}
	}
	return true
}

// labelFilters returns Docker API filters that match the labels. It leaves out [LabelKey], because older
// mesh-host versions did not set that label.
func labelFilters(labels map[string]string) client.Filters {
	filters := client.Filters{}
	for key, value := range labels {
		if key != LabelKey {
			filters = filters.Add("label", key+"="+value)
		}
	}
	return filters
}
