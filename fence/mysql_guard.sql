-- Records the token if its fence is higher than the row's, and locks the row in any case. Locking a
-- missing row with a read would deadlock concurrent inserts. The holder is assigned first, because
-- an assignment sees the earlier ones.
INSERT INTO redlatch_fences (resource, fence, holder) VALUES (UNHEX(?), ?, ?)
ON DUPLICATE KEY UPDATE
    holder = IF(fence < ?, ?, holder),
    fence = GREATEST(fence, ?)
