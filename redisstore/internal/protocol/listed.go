package protocol

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
)

// ListedPage is about how many names one call of ListedScript examines.
const ListedPage = 5000

//go:embed scripts/listed.lua
var listedText string

// ListedScript filters the list that SealsScript writes. ZSCAN could do that too, but the ACLs of
// earlier releases do not allow it.
var ListedScript = NewScript(listedText)

// Listed returns the names in the list at key that have the prefix, and a score above after.
func Listed(ctx context.Context, c Conn, key, prefix, after string) (names []string, err error) {
	for after != "+inf" {
		fields, err := ListedScript.Run(ctx, c, []string{key}, after, prefix, ListedPage)
		if err != nil {
			return nil, err
		}
		if len(fields) == 0 || fmt.Sprint(fields[0]) == after {
			return nil, errors.New("unexpected response to a request for the list of names")
		}
		after = fmt.Sprint(fields[0])
		for _, name := range fields[1:] {
			names = append(names, fmt.Sprint(name))
		}
	}
	return names, nil
}
