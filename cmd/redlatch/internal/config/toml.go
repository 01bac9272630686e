package config

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"
)

// maxSize limits a document, in UTF-8. The parser's time is quadratic in the number of keys of a table.
const maxSize = 64 << 10

// decode parses a document. Its error omits the parser's message, which can quote a password.
func decode(text []byte) (map[string]any, error) {
	if len(text) > maxSize {
		return nil, fmt.Errorf(`file exceeds the limit of %d KiB: replace similar [locks] tables with one pattern, such as "jobs/*"`, maxSize>>10)
	}
	var doc map[string]any
	err := toml.Unmarshal(text, &doc)
	if err == nil {
		return doc, nil
	}
	const problem = "invalid TOML: set each key once, enclose text and paths in single quotes, and save the file as UTF-8"
	if syntax, ok := errors.AsType[*toml.DecodeError](err); ok {
		line, column := syntax.Position()
		return nil, fmt.Errorf("line %d, column %d: %s", line, column, problem)
	}
	return nil, errors.New(problem)
}

// lockPatterns returns the keys of the locks table in the order of a valid document.
func lockPatterns(text []byte) []string {
	var patterns []string
	add := func(key []string) {
		if len(key) > 1 && key[0] == "locks" && !slices.Contains(patterns, key[1]) {
			patterns = append(patterns, key[1])
		}
	}
	var parser unstable.Parser
	var table []string
	for parser.Reset(text); parser.NextExpression(); {
		expression := parser.Expression()
		if expression.Kind != unstable.KeyValue {
			table = keyPrefix(nil, expression)
			add(table)
			continue
		}
		key := keyPrefix(table, expression)
		add(key)
		if value := expression.Value(); value.Kind == unstable.InlineTable {
			for entries := value.Children(); entries.Next(); {
				add(keyPrefix(key, entries.Node()))
			}
		}
	}
	return patterns
}

// keyPrefix returns the first two parts of the full key of a node in the given table.
func keyPrefix(table []string, node *unstable.Node) []string {
	key := slices.Clone(table)
	for parts := node.Key(); len(key) < 2 && parts.Next(); {
		key = append(key, string(parts.Node().Data))
	}
	return key
}
