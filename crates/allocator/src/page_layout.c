// Fails to compile if mimalloc's page differs from `Page` in sparse.rs. Nothing links this file.

#include <stddef.h>

#include <mimalloc.h>
#include <mimalloc/types.h>

#define WORD sizeof(size_t)
#define CHECK(condition) _Static_assert(condition, "mimalloc has changed: update sparse.rs")
#define FIELD(name, offset, size) \
  CHECK(offsetof(mi_page_t, name) == (offset) && sizeof(((mi_page_t*)0)->name) == (size))

FIELD(xthread_id, 0, WORD);
FIELD(xused.used_alloc, 5 * WORD, WORD);
FIELD(capacity, 7 * WORD, 2);

// OWNER_MIN
CHECK((MI_THREAD_ID_ABANDONED | MI_THREAD_ID_ABANDONED_MAPPED | MI_PAGE_FLAG_MASK) + 1 == 8);
