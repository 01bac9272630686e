// Package candidacy marks the claims of an election's leaders and candidates. The mark is a label,
// because other processes read it from the store, for example to ask the leader to resign.
package candidacy

import "maps"

const label = "campaigns"

// Mark returns a copy of labels that has the mark. A label with the same key takes precedence.
func Mark(labels map[string]string) map[string]string {
	marked := map[string]string{label: "yes"}
	maps.Copy(marked, labels)
	return marked
}

// IsMarked reports whether labels has the mark.
func IsMarked(labels map[string]string) bool { return labels[label] != "" }
