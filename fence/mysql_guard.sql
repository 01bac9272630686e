INSERT INTO redlatch_fences (resource, fence, holder) VALUES (UNHEX(?), ?, ?)
ON DUPLICATE KEY UPDATE
    holder = IF(fence < ?, ?, holder),
    fence = GREATEST(fence, ?)
