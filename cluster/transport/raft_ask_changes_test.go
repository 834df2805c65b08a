package transport

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
)

func TestResponsesWithOnlyChangesDecodeToTheWholeResponse(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	changes := []func(a *Answer, set bool){
		func(a *Answer, set bool) { a.KnowsAsker = set },
		func(a *Answer, _ bool) { a.Wall = random.Int64N(3) },
		func(a *Answer, set bool) { a.Stepped = map[bool]*int64{true: new(int64(0))}[set] },
		func(a *Answer, set bool) { a.Faults = map[bool][]string{true: {"disk", "mtu"}}[set] },
		func(a *Answer, set bool) { a.Settings = map[bool]map[string]string{true: {}}[set] },
		func(a *Answer, _ bool) { a.Settings = map[string]string{string(rune('a' + random.IntN(3))): "x"} },
		func(a *Answer, set bool) { a.Condition = &Condition{Accused: set} },
		func(a *Answer, _ bool) { a.Condition = nil },
	}
	var responder, asker lastAnswer
	a := Answer{ID: "node-1", Build: "unchanging"}
	for i := range 2000 {
		changes[random.IntN(len(changes))](&a, random.IntN(2) == 0)
		onlyChanges := i > 0 && random.IntN(10) > 0
		line := responder.encode(a, onlyChanges)
		if got, err := asker.decode(line); err != nil || !reflect.DeepEqual(got, a) {
			t.Fatalf("%s stands for %+v (%v), want %+v", line, got, err, a)
		}
		if strings.Contains(string(line), a.Build) == onlyChanges {
			t.Fatalf("only changes were wanted: %t; got %s", onlyChanges, line)
		}
	}
}
