-- Arithmetic and fields of intervals with mixed signs, and of infinite values.
SELECT justify_days('1 mon -1 hour'), justify_days('-30 days 1 hour'), justify_days('1 mon -1 day');
SELECT justify_interval('1 mon -1 hour'), justify_interval('-1 mon 1 hour'), justify_interval('1 mon 1 day -25 hours');
