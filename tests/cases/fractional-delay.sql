-- vacuum_cost_delay keeps fractions of a millisecond.
SHOW vacuum_cost_delay;
SET vacuum_cost_delay = 2.5;
SHOW vacuum_cost_delay;
SET vacuum_cost_delay = '300us';
SELECT current_setting(name), setting, unit, vartype, min_val, max_val FROM pg_settings WHERE name = 'vacuum_cost_delay';
SET vacuum_cost_delay = '0.02s';
SHOW vacuum_cost_delay;
SET vacuum_cost_delay = '1s';
SET vacuum_cost_delay = '1kB';
